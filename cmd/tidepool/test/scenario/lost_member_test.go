package scenario

import (
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestViewsAgreeOnALostMember lets a member vanish and replaces it under a new name. Every view reports it until it is declared lost, also
// after pushed images have stopped waiting for it.
func TestViewsAgreeOnALostMember(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for name, wait := range map[string]time.Duration{"soon": time.Minute, "late": 12 * time.Minute} {
		bubble(t, name, func(t *testing.T) {
			f := startFleet(t, origintest.New(), 3, fleetSetup{})
			address := netip.MustParseAddr
			f.gossip.Cut([]netip.Addr{address("127.0.1.3")}, []netip.Addr{address("127.0.1.1"), address("127.0.1.2"), address("127.0.1.4")}, false)
			time.Sleep(30 * time.Second)
			f.members[2].close() // nobody hears it leave
			survivors := []*pool{f.members[0], f.members[1], f.add()}
			time.Sleep(wait)
			check := func(servers []*pool, want int) {
				t.Helper()
				for _, m := range servers {
					got := map[string]int{
						"status": len(m.status(t).Cluster.Lost),
						"ring":   len(docOf[members.Ring](t, m, "/api/v1/ring").Lost),
						"report": len(docOf[reports.Report](t, m, "/api/v1/report").Silent),
					}
					for view, n := range got {
						if n != want {
							t.Errorf("%s at %s lists %d missing members, want %d", view, m.cluster.Name, n, want)
						}
					}
				}
			}
			check(survivors[:2], 1)
			survivors[0].command("lost", `{"member":"m2"}`)
			time.Sleep(time.Second)
			check(survivors, 0)
			survivors[1].order("POST", "/api/v1/lost", `{"member":"m0"}`).is(t, http.StatusBadRequest)
		})
	}
}

func TestLostMemberIsReportedAgainAfterItsReturn(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		f := startFleet(t, origintest.New(), 3, fleetSetup{})
		await := func(what string, holds func(*members.ClusterStatus) bool) {
			t.Helper()
			for began := time.Now(); !holds(f.members[0].status(t).Cluster); time.Sleep(time.Second) {
				if time.Since(began) > time.Minute {
					t.Fatalf("after a minute, want a status in which m2 %s", what)
				}
			}
		}
		disconnect := func() {
			t.Helper()
			address := netip.MustParseAddr
			f.gossip.Cut([]netip.Addr{address("127.0.1.3")}, []netip.Addr{address("127.0.1.1"), address("127.0.1.2")}, false)
			await("is unreachable", func(s *members.ClusterStatus) bool { return len(s.Lost) == 1 })
		}
		disconnect()
		f.members[0].command("lost", `{"member":"m2"}`)
		await("is omitted", func(s *members.ClusterStatus) bool { return len(s.Lost) == 0 })
		f.gossip.Heal()
		await("is back", func(s *members.ClusterStatus) bool { return len(s.Members) == 3 })
		disconnect()
		f.gossip.Heal()
	})
}
