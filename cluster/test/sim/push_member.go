package sim

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/proxy"
)

// takePushes has a member's store take pushes to HostedRegistry.
func (s *Sim) takePushes(r *running, o *cache.Options) {
	o.Hosted = func(registry string) bool { return registry == HostedRegistry || registry == unconfiguredRegistry }
	o.Imported = func(registry string) bool { return registry == unconfiguredRegistry }
	o.Offline = func(registry string) bool { return registry == offlineRegistry }
	r.router.Next = airGap{r.router.Next}
	r.claims = cluster.NewClaims(cluster.ClaimOptions{
		Copies: r.copies, Count: s.pushCopies, Hosted: o.Hosted, Expects: true, Announce: func() {}, Log: o.Log,
		Takes:    func(string) bool { return true },
		Namesake: func() string { return s.namesake(r) },
		Seeking: func() bool {
			if gossip := r.gossip.Load(); gossip != nil {
				return gossip.Seeking()
			}
			return len(r.view().Members) == 1 && (s.o.Members > 1 || r.member.number > 1)
		},
	})
	o.Claims, o.FS = r.claims, faultyDisk{faults: &r.member.disk}
	o.TagRule = func(ref content.Ref) cache.PushRule {
		return cache.PushRule{Name: "the simulation", Immutable: strings.HasPrefix(ref.Repo, "releases/")}
	}
}

// serveClients makes the handler of a member's clients.
func (s *Sim) serveClients(r *running, peer *cluster.Peer) {
	peer.Claims = r.claims
	r.clients = &proxy.Handler{
		Store: r.store, Names: proxy.Names{Upstreams: map[string]proxy.Upstream{HostedRegistry: {}, offlineRegistry: {}}, Imported: true},
		Pushes: &proxy.Pushes{
			Store: r.store, Hosted: []string{HostedRegistry}, Members: r.claims,
			Takes: func(string) error { return nil }, Gaps: func(string) bool { return false },
		},
	}
	peer.Clients = proxy.FromMembers(r.clients)
}

func (r *running) countingGreetings(peer http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/v1/roster" {
			r.greetings.Add(1)
		}
		peer.ServeHTTP(w, req)
	})
}

// Name implements Target.
func (r *running) Name() string { return r.member.name }

// Answer implements Target.
func (r *running) Answer(w http.ResponseWriter, req *http.Request) (whole bool) {
	r.answering.Add(1)
	defer r.answering.Add(-1)
	freezes := r.member.disk.freezes.Load()
	ctx, cancel := context.WithCancel(req.Context())
	defer cancel()
	defer context.AfterFunc(r.alive, cancel)()
	defer func() {
		if v := recover(); v != nil && v != http.ErrAbortHandler {
			panic(v)
		}
	}()
	if r.alive.Err() == nil {
		r.clients.ServeHTTP(w, req.WithContext(ctx))
	}
	return r.alive.Err() == nil && r.member.disk.freezes.Load() == freezes // a request that hangs in the kernel has no deadline
}

// awaitReplicas makes the member ready when the product would be.
func (r *running) awaitReplicas(ctx context.Context) {
	for !r.isReady() && system.Sleep(ctx, 100*time.Millisecond) == nil {
	}
	close(r.ready)
}

// isReady reports whether /readyz would answer 200.
func (r *running) isReady() bool { return r.claims.Ready() == nil }

// namesake returns the address of another member with the name of r, as gossip would.
func (s *Sim) namesake(r *running) string {
	if gossip := r.gossip.Load(); gossip != nil {
		return gossip.Namesake()
	}
	for _, other := range s.live() {
		if other != r && other.member.name == r.member.name {
			return other.member.addr()
		}
	}
	return ""
}

// awaitClients waits until the member has answered its clients.
func (r *running) awaitClients() {
	for r.answering.Load() > 0 {
		time.Sleep(time.Millisecond)
	}
}
