// Package retention records the pulls that keep pushed images, applies changed rules promptly, and runs retention and garbage collection when
// an operator asks for it.
package retention

import (
	"context"
	_ "embed"
	"net/http"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// foundPath is where a member reports a manifest that a client's HEAD request has found.
const foundPath = "/found"

//go:embed openapi.yaml
var description string

type service struct {
	feature.Base
	*feature.Host
	applied config.Push // of the configuration in force
}

// New makes the feature.
func New(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h, applied: config.Default().Push}
	if h.Config.Cluster.On() {
		w.Cache.FoundElsewhere = func(ctx context.Context, image content.Ref) {
			shared.AskAll[struct{}](ctx, s.Cluster, s.Timing.MemberTimeout, foundPath, nameOf(image))
		}
	}
	return s, nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	r.Begin(func() {
		next, before := l.Config.Push, s.applied
		if !slices.Equal(next.Rules, before.Rules) || next.Replaced != before.Replaced || next.Untagged != before.Untagged {
			s.Store.RulesChanged()
		}
		s.applied = next
	})
	r.ObserveUse(s.markPulled)
	r.Forwarded.ObserveUse(s.markPulled) // retention still knows of the pull if the forwarding member loses its disk
	r.Describe(description, Order{}, Report{})
	r.Handle("POST "+Path, admin.Ordered(s.expire))
	r.Members.Handle("POST "+tagsPath, shared.Answer(s.answerTags))
	r.Members.Handle("POST "+runPath, shared.Answer(s.answerRun))
	r.Members.Handle("POST "+foundPath, shared.Answer(func(ctx context.Context, image name) (struct{}, error) {
		s.Store.KeepFound(ctx, image.ref())
		return struct{}{}, nil
	}))
	return nil
}

// markPulled records that a client has pulled a tag or a digest. A command may only look at it: tidepool delete does so with all tags of a
// repository, and reads the manifests that it is about to delete.
func (s *service) markPulled(x *feature.Use) {
	isLookup := x.Pull.IsRevalidation && (x.Method == http.MethodHead || x.Ref.Tag == "")
	if x.Pull.IsResolved() && !isLookup {
		s.Store.MarkPulledBy(x.Ref, func() string { return describeClient(x) })
	}
}

// maxProduct limits what is stored of a client's User-Agent.
const maxProduct = 60

// describeClient returns a text such as "trivy/0.58.1 at 10.0.0.7 (scanner)".
func describeClient(x *feature.Use) string {
	product, _, _ := strings.Cut(x.UserAgent, " ")
	text := x.Client
	if product != "" {
		text = strings.ToValidUTF8(product[:min(len(product), maxProduct)], "") + " at " + text
	}
	if x.Identity != nil {
		if _, user := x.Identity.Name(); user != "" {
			text += " (" + user + ")"
		}
	}
	return content.OneLine(text)
}

// name is a tag or a digest in a message between members.
type name struct {
	Registry string         `json:"registry"`
	Repo     string         `json:"repo"`
	Tag      string         `json:"tag,omitempty"`
	Digest   content.Digest `json:"digest,omitzero"`
}

func nameOf(ref content.Ref) name { return name{ref.Registry, ref.Repo, ref.Tag, ref.Digest} }

func (n name) ref() content.Ref {
	return content.Ref{Registry: n.Registry, Repo: n.Repo, Kind: content.KindManifest, Tag: n.Tag, Digest: n.Digest}
}
