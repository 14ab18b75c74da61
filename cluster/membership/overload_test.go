package membership_test

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// starve makes a member's timers late until the test ends, or until the returned function is called.
func starve(t *testing.T, m *membership.Members) (relieve func()) {
	ctx, relieve := context.WithCancel(t.Context())
	go func() {
		for system.Sleep(ctx, 500*time.Millisecond) == nil {
			m.RunLate(200 * time.Millisecond)
		}
	}()
	time.Sleep(5 * time.Second)
	return relieve
}

func TestOverloadedMemberWaitsForARefutationButNotForEver(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(4)
		starved, healthy := f.all["m1"], f.all["m2"]
		defer starve(t, starved)()
		version := starved.View().Version
		f.net.Cut([]netip.Addr{host(4).Addr()}, addrs(1, 2, 3), false)
		f.until("a healthy member takes m4 for dead", 15*time.Second, func() bool { return len(healthy.View().Members) == 3 })
		time.Sleep(5 * time.Second)
		f.net.Heal()
		time.Sleep(time.Minute)
		if v := starved.View(); v.Version != version || !f.agree() {
			t.Errorf("the overloaded member has had %d further views, want none: %s", v.Version-version, f)
		}
		f.kill("m4")
		f.until("the overloaded member takes m4 for dead", time.Minute, func() bool { return !starved.Lost()["m4"].IsZero() })
		if err := f.all["m3"].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.until("it lets m3 leave", 2*time.Second, func() bool { return len(starved.View().Members) == 2 })
	})
}

func TestPatienceFollowsTheLoad(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m1", 1)
		relieve := starve(t, m)
		if got := m.Patience(); got < 5*time.Second {
			t.Errorf("under load: got %v, want several seconds", got)
		}
		relieve()
		time.Sleep(15 * time.Second)
		m.RunLate(5 * time.Millisecond)
		if got := m.Patience(); got > 250*time.Millisecond {
			t.Errorf("after the load: got %v, want less than the shortest timeout", got)
		}
	})
}
