package server

import (
	"fmt"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy"
)

// pushes returns what takes the clients' pushes.
func (r *Server) pushes(l *live) *proxy.Pushes {
	p := &proxy.Pushes{Store: r.store, Hosted: l.cfg.HostedNames(), Takes: l.takesPushes, Sparse: l.cfg.Push.Gaps, Recent: r.pushed,
		Shared: r.bucket != nil,
		Gaps:   func(registry string) bool { return l.cfg.Push.Gaps || !l.cfg.Hosted(registry) }}
	if r.cluster != nil {
		p.Members = r.cluster.claims
	}
	return p
}

// newClaims returns what makes the members of the cluster answer for pushed images as one registry.
func (r *Server) newClaims(hosted func(registry string) bool) *cluster.Claims {
	expects := r.bucket == nil && len(r.cfg.HostedNames()) > 0
	for _, u := range r.cfg.Upstreams {
		expects = expects || u != nil && u.Push
	}
	return cluster.NewClaims(cluster.ClaimOptions{
		Copies: r.cluster.copies, Count: r.cfg.Cluster.PushCopies(), Hosted: hosted, InBucket: r.inBucket, Expects: expects,
		Takes:    func(registry string) bool { return r.live.Load().takesPushes(registry) == nil },
		Announce: r.cluster.members.SetPushes, Seeking: r.cluster.members.Seeking, Log: r.cluster.log,
	})
}

// takesPushes returns nil if clients can push to a registry here, else the reason.
func (l *live) takesPushes(registry string) error {
	return takesPushes(l.cfg, registry, l.registries.IsOffline(registry))
}

func takesPushes(cfg config.Config, registry string, offline bool) error {
	u := cfg.Upstreams[registry]
	if cfg.Hosted(registry) || u != nil && u.Push || offline || registry == content.ListsRegistry {
		return nil
	}
	return fmt.Errorf("this registry only serves pulls from %s: push to %[1]s itself, or set upstreams.%[1]s.push: true", registry)
}

// fromMembers answers requests that other members make or pass on, by what handler returns.
func (r *Server) fromMembers(handler func() http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		select {
		case <-r.activated:
		case <-req.Context().Done():
			return
		}
		r.counting(handler()).ServeHTTP(w, req)
	})
}
