package names

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
)

// Evidence is what shows that a host which the configuration does not know leads to this server. All fields are optional.
type Evidence struct {
	OwnHosts  []string               // nodes reach this server under these, even if images were imported under the same name
	IsHosted  func(content.Ref) bool // the image was pushed or imported
	WasServed func(content.Ref) bool // clients have pulled it through this server
}

// ResolveWorkload is Resolve for a name that nodes pull, as in a pod's specification. It may begin with a load balancer in front of this
// server: cache.corp/quay.io/app is quay.io/app if that is an upstream. A registry that is not configured is an error, unless it has the image.
func (r *Resolver) ResolveWorkload(text string, evidence Evidence) (Name, error) {
	text = imagename.Clean(text)
	name, err := r.resolveBehindHost(text, evidence)
	if err != nil {
		return name, err
	}
	return r.withMeanings(name, text), nil
}

func (r *Resolver) resolveBehindHost(text string, evidence Evidence) (Name, error) {
	whole, err := r.resolveConfigured(text)
	host, path, hasHost := content.CutHost(text)
	if !hasHost {
		return whole, err
	}
	host = strings.ToLower(host)
	if upstream := r.upstreamAt(host); upstream != "" {
		return r.resolveConfigured(within(upstream, path))
	}
	// The hosted registry of hosts: {"*": NAME} takes any host, but as a part of the repository.
	if registry, repo, _ := r.parser.Image(host + "/any"); r.IsUpstream(registry) && repo != host+"/any" {
		return whole, err
	}
	inner, innerErr := r.resolveConfigured(path)
	if slices.Contains(evidence.OwnHosts, host) {
		return inner, innerErr
	}
	// The host is a load balancer in front of this server, or another registry, whose names must not be sent to the default upstream.
	first, _, _ := strings.Cut(path, "/")
	_, _, hasInnerHost := content.CutHost(path)
	namesUpstream := r.IsUpstream(first) || err != nil && hasInnerHost
	isHosted := func(at content.Ref) bool { return evidence.IsHosted != nil && evidence.IsHosted(at) }
	wasServed := func(at content.Ref) bool {
		return err != nil && strings.HasPrefix(path, at.Repo) && evidence.WasServed != nil && evidence.WasServed(at)
	}
	isHere := func(at content.Ref) bool { return namesUpstream || wasServed(at) || isHosted(at) }
	if inner.unconfigured == nil && slices.ContainsFunc(inner.Places, isHere) {
		return inner, nil
	}
	if whole.unconfigured != nil && slices.ContainsFunc(whole.Places, isHosted) {
		return whole, nil
	}
	return whole, err
}

func (r *Resolver) resolveConfigured(text string) (Name, error) {
	name, err := r.resolveFirstMeaning(text)
	return name, cmp.Or(name.unconfigured, err)
}
