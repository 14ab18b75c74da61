package upstream

import (
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Inherit takes over what the Registries of the previous configuration know about the health of unchanged upstreams. Other upstreams are
// Stats.Untested until their next request. Call it before the first request.
//
// Pauses are not inherited, because operators reload after they have repaired something: the next request is sent, and decides.
func (r *Registries) Inherit(old *Registries, isUnchanged func(registry string) bool) {
	for _, c := range r.configured {
		c.untestedAt = c.count.requests.Load()
	}
	for _, was := range old.all() {
		if !isUnchanged(was.name) {
			continue
		}
		c := r.configured[was.name]
		if c == nil && r.shared.AnyUpstream {
			c, _ = r.onDemand(was.name) // it has accepted this name before
		}
		if c != nil && len(c.endpoints) == len(was.endpoints) {
			c.inherit(was)
		}
	}
}

func (c *registryClient) inherit(was *registryClient) {
	c.untestedAt = was.untestedAt
	c.unusable.byEndpoint = map[*endpoint]credentialFailure{}
	for i, e := range c.endpoints {
		old := was.endpoints[i]
		e.breaker.Inherit(old.breaker)
		e.denials.why, e.denials.since = old.denials.status()

		old.blobs.mu.Lock()
		e.blobs.first, e.blobs.since, e.blobs.last, e.blobs.why = old.blobs.first, old.blobs.since, old.blobs.last, old.blobs.why
		old.blobs.mu.Unlock()

		was.unusable.mu.Lock()
		if failure, ok := was.unusable.byEndpoint[old]; ok {
			c.unusable.byEndpoint[e] = failure
		}
		was.unusable.mu.Unlock()
	}
	for _, login := range was.logins.marks.Keys() {
		m, _ := was.logins.marks.Peek(login)
		if i := slices.Index(was.endpoints, m.at); i >= 0 && login.caller == "" && !m.parked.IsZero() {
			m.at, m.parked = c.endpoints[i], system.Earlier(m.parked, time.Now())
			c.logins.marks.Add(login, m)
		}
	}
}
