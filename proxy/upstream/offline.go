package upstream

import (
	"cmp"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// offlineError returns the error for a request in offline mode; nil if online. It is checked before a request is made,
// so that nothing waits, and again before a connection is opened. Running requests may finish.
func (c *registryClient) offlineError() error {
	switch {
	case c.shared.offline.Load():
		return refused(content.ErrOffline, "tidepool is offline, and this is not stored")
	case c.offline.Load():
		return refused(content.ErrOffline, "tidepool is offline for %s, and this is not stored", c.name)
	}
	return nil
}

// SetOffline switches offline mode for one configured upstream, or for all with "". An upstream is offline if either is
// set. It returns false for an unknown upstream. After a restart the configuration applies again.
func (r *Registries) SetOffline(registry string, on bool) (known bool) {
	to, affected := &r.shared.offline, r.all()
	if registry != "" {
		one := r.configured[registry]
		if one == nil {
			return false
		}
		to, affected = &one.offline, []*registryClient{one}
	}
	if to.Swap(on) == on {
		return true
	}
	r.shared.Log.Info("offline mode was switched", zap.String("registry", cmp.Or(registry, "all")), zap.Bool("offline", on))
	for _, one := range affected {
		if one.offlineError() != nil {
			one.transports.closeIdle()
		}
	}
	return true
}

// IsOffline reports whether a registry is not asked now.
func (r *Registries) IsOffline(registry string) bool {
	one := r.configured[registry]
	return r.shared.offline.Load() || one != nil && one.offline.Load()
}

// Offline returns the mode for all upstreams, and for each configured one.
func (r *Registries) Offline() (all bool, upstreams map[string]bool) {
	upstreams = map[string]bool{}
	for name, one := range r.configured {
		upstreams[name] = one.offline.Load()
	}
	return r.shared.offline.Load(), upstreams
}
