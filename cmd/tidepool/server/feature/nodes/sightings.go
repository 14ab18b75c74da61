package nodes

import (
	"context"
	"errors"
	"hash/maphash"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// A node's hosts.toml sends its name in this header. Any client can send it, so it grants nothing.
const (
	header   = "Tidepool-Node"
	bootMark = "; boot" // follows the name in the boot scripts of release 1.1.0
)

// sighting is something that a request has shown.
type sighting struct {
	kind, subject string
	image         content.Ref // only of the kind fetched
}

const (
	pulled  = "pulled"  // of a node's name or address
	fetched = "fetched" // the same, for an image in the repository of a boot image
	refused = "refused" // of a node's name or address that access.rules have denied a boot image
	denied  = "denied"  // of a repository that its registry does not serve anonymously
)

func (x sighting) key() string {
	key := x.kind + " " + strings.ToLower(x.subject)
	if x.kind == fetched {
		key += " " + x.image.String()
	}
	return key
}

const (
	resolution   = time.Hour      // a repeated sighting is recorded this often
	keptUnlisted = 24 * time.Hour // for a sighting of anything but a listed node's pull
	maxSightings = 10 * maxNodes
	maxSubject   = 300
)

// recent filters out repeated sightings without a lock or an allocation. A collision only costs a lookup in the list.
type recent [2048]atomic.Uint64

var seed = maphash.MakeSeed()

func (r *recent) isNew(x sighting, now time.Time) bool {
	hash := maphash.Comparable(seed, x)
	slot := &r[hash%uint64(len(r))]
	stamp := hash + uint64(now.Unix()/60)
	return slot.Load() != stamp && slot.Swap(stamp) != stamp
}

func (s *service) observe(x proxy.Exchange) {
	if x.Ref.Kind != content.KindManifest {
		return
	}
	watched := s.watched.Load()
	var node string
	names := x.Request.Header[header]
	switch {
	case len(names) > 0:
		node = strings.TrimSuffix(names[0], bootMark)
	case watched != nil && isRuntime(x.UserAgent): // a node that its provider has configured
		node = x.Client
	default:
		return
	}
	switch {
	case x.Status < http.StatusBadRequest:
		s.record(sighting{kind: pulled, subject: node}, &x)
		// The last list may lack the sandbox: a kubelet reports its images up to 30 seconds late, and only the 50 largest.
		if watched != nil && (watched.has(x.Ref) || workloads.MayBeSandbox(x.Ref.Repo)) {
			s.record(sighting{fetched, node, x.Ref}, &x)
		}
	case s.isRefusal(&x):
		if watched != nil && watched.has(x.Ref) {
			s.record(sighting{kind: refused, subject: node}, &x)
		}
	case len(names) > 0 && errors.Is(x.Err, content.ErrDenied) && !errors.Is(x.Err, content.ErrWithheld):
		s.record(sighting{kind: denied, subject: x.Ref.Registry + "/" + x.Ref.Repo}, &x)
	}
}

// isRefusal reports whether access.rules have denied a request.
func (s *service) isRefusal(x *proxy.Exchange) bool {
	return x.Status == http.StatusForbidden && x.Identity != nil &&
		!s.Live().Guard.Decide(x.Identity, access.Pull, x.Ref.Registry, x.Ref.Repo).Allowed
}

func isRuntime(userAgent string) bool {
	return strings.HasPrefix(userAgent, "containerd/") || strings.HasPrefix(userAgent, "cri-o/")
}

func (s *service) record(seen sighting, x *proxy.Exchange) {
	if max(len(seen.subject), len(x.Request.Host)) > maxSubject || !s.recent.isNew(seen, x.Began) {
		return
	}
	f := &fact{Of: seen.key(), At: x.Began.UTC()}
	was, isKnown := s.sightings.Get(f.Of)
	if seen.kind == fetched || seen.kind == refused {
		f.Request = requestOf(x)
	} else if isKnown && x.Began.Sub(was.At) < resolution {
		return
	}
	if isKnown || s.sightings.Len() < maxSightings {
		_, _ = s.sightings.Merge(f) // it is valid
	}
}

// keysOf returns the keys under which a node may have been seen. The boot script knows only its host name, often without the domain.
func keysOf(x sighting, n workloads.Node) (keys []string) {
	host, _, _ := strings.Cut(n.Name, ".")
	for _, x.subject = range append([]string{n.Name, host}, n.Addresses...) {
		keys = append(keys, x.key())
	}
	return keys
}

// find returns a sighting of a node, or nil. One from more than slack before its creation is of an earlier node with that name or address.
func (s *service) find(x sighting, n workloads.Node, slack time.Duration) *fact {
	for _, key := range keysOf(x, n) {
		if f, ok := s.sightings.Get(key); ok && f.At.After(n.Created.Add(-slack)) {
			return f
		}
	}
	return nil
}

// listedPulls returns the keys of the pulls of all listed nodes.
func (s *service) listedPulls() map[string]bool {
	keys := map[string]bool{}
	for _, f := range s.knownClusters() {
		for _, n := range f.Cluster.Nodes {
			for _, key := range keysOf(sighting{kind: pulled}, n) {
				keys[key] = true
			}
		}
	}
	return keys
}

// lastUnidentifiedPull returns the last pull that may have been any node's, or nil. Nodes that do not send their names may arrive from the
// address of a load balancer or an overlay network.
func (s *service) lastUnidentifiedPull(isListed map[string]bool) (last *fact) {
	for _, f := range s.sightings.All() {
		subject, isPull := strings.CutPrefix(f.Of, pulled+" ")
		_, err := netip.ParseAddr(subject)
		isAddress := err == nil
		switch {
		case !isPull:
		case isListed[f.Of] && !isAddress: // these nodes do send their names
			return nil
		case !isListed[f.Of] && isAddress && (last == nil || f.At.After(last.At)):
			last = f
		}
	}
	return last
}

// maintainSightings prunes and saves the list after changes, and when ctx ends.
func (s *service) maintainSightings(ctx context.Context) {
	for changed := s.sightings.Changed(); ctx.Err() == nil; {
		select {
		case <-changed:
			_ = system.Sleep(ctx, s.Timing.StateEvery)
		case <-ctx.Done():
		}
		changed = s.sightings.Changed()
		s.prune()
		if err := s.sightings.Save(); err != nil {
			s.Log.Warn("cannot save which nodes have pulled", zap.Error(err))
		}
	}
}

func (s *service) prune() {
	isKept := s.listedPulls()
	if last := s.lastUnidentifiedPull(isKept); last != nil {
		isKept[last.Of] = true
	}
	for _, x := range s.sightings.All() {
		if !isKept[x.Of] {
			s.sightings.ForgetIf(x.Of, func(x *fact) bool { return s.Now().Sub(x.At) > keptUnlisted })
		}
	}
}
