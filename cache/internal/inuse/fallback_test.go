package inuse

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func TestFallbackNeverDowngradesANode(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		earlier := m.registry.publish("app", "latest", "1")
		current := m.registry.publish("app", "latest", "2")
		m.cache(earlier.parts()...)
		m.use(earlier)
		f := newFallback(m.inspector)
		want := func(who string, req Request, image testImage) {
			m.Helper()
			if got := f.choose(m.Context(), req, current.found()); got != image.manifest.Digest {
				m.Errorf("%s gets %s, want %s (the earlier image is %s)", who, got, image.manifest.Digest, earlier.manifest.Digest)
			}
		}
		want("while the registry works, a node", nodeRequest("a", current.tag), current)
		m.registry.isDown.Store(true)
		advance(availableFor + time.Second)
		want("in an outage, a node", nodeRequest("a", current.tag), earlier)
		want("a script", Request{Ref: current.tag, Client: "script"}, current)

		m.use(current)
		f.recordFailure(nodeRequest("b", current.layer))
		want("a node that may already run the current image", nodeRequest("a", current.tag), current)
		want("a node whose pull has just failed", nodeRequest("b", current.tag), earlier)
		want("that node's next pull", nodeRequest("b", current.tag), current)
	})
}
