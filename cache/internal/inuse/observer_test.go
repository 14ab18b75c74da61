package inuse

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func TestObserverRecordsPullsButNotPolls(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		o := newObserver(m.inspector, func() {})
		want := func(after string, name Ref, isInUse bool) {
			m.Helper()
			if got := m.records.Find(name).IsLive(m.now()); got != isInUse {
				m.Errorf("after %s, %s is in use: %t, want %t", after, name, got, isInUse)
			}
		}
		app := m.registry.publish("app", "1", "app")
		o.served(nodeRequest("node", app.tag), app.found())
		want("a runtime's request", app.tag, true)
		o.end(app.tag.Repository(), m.now())
		want("a purge", app.tag, false)

		tool := m.registry.publish("tool", "1", "tool")
		m.cache(tool.parts()...)
		o.served(Request{Ref: tool.tag, Client: "script"}, tool.found())
		o.fetched(Request{Ref: tool.config, Client: "script"}, tool.manifest.Digest, false)
		o.interpretSightings(m.Context())
		want("a script has read its manifest and config", tool.tag, false)
		o.fetched(Request{Ref: tool.layer, Client: "script"}, tool.manifest.Digest, false)
		o.interpretSightings(m.Context())
		want("the script has read a layer", tool.tag, true)

		job := m.registry.publish("job", "1", "job")
		m.cache(job.parts()...)
		o.served(nodeRequest("node", job.manifest), job.found())
		o.served(nodeRequest("node", tool.manifest), tool.found())
		o.interpretSightings(m.Context())
		want("a pull by digest", job.manifest, true)
		want("a request for the digest of a tag in use", tool.manifest, false)
	})
}
