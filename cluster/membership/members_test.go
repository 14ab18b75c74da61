package membership_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
)

func TestMembersConverge(t *testing.T) {
	for _, n := range []int{2, 5, 10} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				f.joinAll(n)
				v := f.all["m2"].View()
				want := membership.Member{Name: "m1", Addr: "10.0.0.1:5002", Zone: "r1", Weight: 1, State: membership.Ready, Version: "v1"}
				if v.Self != "m2" || v.Members["m1"] != want {
					t.Errorf("%s takes m1 for %+v, want %+v", v.Self, v.Members["m1"], want)
				}
				if o := v.Ring.Owners(1, n+1); len(o) != n {
					t.Errorf("%d of %d are on the ring", len(o), n)
				}
			})
		})
	}
}

func TestAMemberNeedsNobodyAndIsReadyWhenTold(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m2", 2) // m1, which it is to join, does not run yet
		changed := m.Changed()
		if v := m.View(); v.Members["m2"].State != membership.Joining || v.Ring.Owners(1, 1) != nil {
			t.Errorf("before it is told, it is %+v", v.Members["m2"])
		}
		before := m.View()
		m.SetState(membership.Ready)
		if v := m.View(); v.Members["m2"].State != membership.Ready || len(v.Ring.Owners(1, 1)) != 1 || v.Version != before.Version+1 {
			t.Errorf("after it is told, it is %+v", v)
		}
		if before.Members["m2"].State != membership.Joining {
			t.Error("a view that was taken has changed")
		}
		<-changed
		time.Sleep(time.Hour)
		f.join("m1", 1).SetState(membership.Ready)
		f.until("the one it waited for is there", exchanged, f.agree)
	})
}

func TestADeathIsSeen(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		killed := time.Now()
		f.kill("m3")
		f.until("the death is seen by all", exchanged, f.agree)
		for name, m := range f.all {
			if since := m.Lost()["m3"]; since.Before(killed) || len(m.Lost()) != 1 {
				t.Errorf("%s has lost %v, want only m3, and not before %v", name, m.Lost(), killed)
			}
		}
		f.join("m3", 3).SetState(membership.Ready)
		f.until("it is back", exchanged, func() bool { return f.agree() && len(f.all["m1"].Lost()) == 0 })
	})
}

func TestLeavingInGoodOrder(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		f.all["m3"].SetState(membership.Draining)
		f.drains("m3")
		start := time.Now()
		if err := f.all["m3"].Leave(t.Context()); err != nil {
			t.Error(err)
		}
		t.Logf("it left within %v", time.Since(start))
		if _, in := f.all["m3"].View().Members["m3"]; in {
			t.Error("it has left, and is in its own view")
		}
		f.kill("m3")
		f.leaves("m3")
		if n := f.dials(3); n > 0 || len(f.all["m1"].Lost()) > 0 {
			t.Errorf("one that left was looked for %d times; lost: %v", n, f.all["m1"].Lost())
		}
		f.join("m3", 9).SetState(membership.Ready)
		// Usually at once. A member that misses the gossip, or gets the leave message after it, learns it at the next
		// state exchange.
		f.until("it is back at another address", exchanged, f.agree)
	})
}

// exchanged is the time in which each member has exchanged states with another. memberlist does so every 30 seconds, after a
// random delay of up to 30 seconds at the start.
const exchanged = 65 * time.Second

func TestLeavingAtOnce(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		if err := f.all["m3"].Leave(t.Context()); err != nil { // without draining before
			t.Error(err)
		}
		f.kill("m3")
		f.leaves("m3")
		// Gossip does not distinguish dead members from those that left. A member that missed the draining state takes
		// it for dead.
		looking := 0
		for _, m := range f.all {
			looking += len(m.Lost())
		}
		if n := f.dials(3); looking > 1 || n > 0 && looking == 0 {
			t.Errorf("one that left was looked for %d times, by %d", n, looking)
		}
		f.kill("m4")
		f.until("a death is seen", exchanged, f.agree)
		if n := f.dials(4); n < 10 {
			t.Errorf("one that died was looked for %d times in a minute", n)
		}
	})
}

func TestLeavingAlone(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m1", 1)
		if err := m.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		f.kill("m1")
		if err := m.Leave(t.Context()); err == nil {
			t.Error("what is closed left in good order")
		}
		m.SetState(membership.Ready) // this is harmless
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestAPartitionHeals checks that the ring agrees within ten seconds after a partition ends, however long it lasted.
func TestAPartitionHeals(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	times := []time.Duration{5 * time.Second, 20 * time.Minute}
	for i := range 16 { // at each point of a round, before and after memberlist has forgotten the dead members
		times = append(times, 25*time.Second+time.Duration(i)*500*time.Millisecond, 90*time.Second+time.Duration(i)*500*time.Millisecond)
	}
	for _, apart := range times {
		t.Run(apart.String(), func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				f.joinAll(5, func(o *membership.Options) { o.Join = []string{host(1).String(), host(2).String()} })
				f.net.Cut(addrs(1, 2), addrs(3, 4, 5), false)
				time.Sleep(apart)
				if apart >= time.Minute && (!f.agreeAmong("m1", "m2") || !f.agreeAmong("m3", "m4", "m5")) {
					t.Fatalf("each side has itself: %s", f)
				}
				f.net.Heal()
				f.until("both sides are one", exchanged, f.agree)
			})
		})
	}
}

// TestAPartitionHealsWithoutSeeds checks that the last known members are called if no seed is left.
func TestAPartitionHealsWithoutSeeds(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		f.kill("m1") // the only seed
		f.net.Cut(addrs(2, 3), addrs(4, 5), false)
		time.Sleep(10 * time.Minute)
		f.net.Heal()
		f.until("both sides are one", exchanged, f.agree)
	})
}

// TestOneWayOnly has a member that receives messages, but whose own are lost. The others reach it through each other or
// remove it, and its state does not change for ever.
func TestOneWayOnly(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(5)
		f.net.Cut(addrs(1), addrs(2), true)
		before := f.all["m5"].View().Version
		time.Sleep(10 * time.Minute)
		if !f.agree() {
			t.Errorf("one way between two of five is cut: %s", f)
		}
		t.Logf("in ten minutes the view of a third changed %d times", f.all["m5"].View().Version-before)
		if n := f.all["m5"].View().Version - before; n > 4 {
			t.Errorf("in ten minutes the view of a third changed %d times", n)
		}
	})
}

func TestLossAndDelay(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	inField(t, func(t *testing.T, f *field) {
		f.net.Lose(0.2)
		f.net.Delay(10*time.Millisecond, 80*time.Millisecond)
		f.joinAll(5)
		before := f.all["m5"].View().Version
		time.Sleep(10 * time.Minute)
		f.until("all are there", exchanged, f.agree)
		if n := f.all["m5"].View().Version - before; n > 4 {
			t.Errorf("with a fifth of the packets lost the view changed %d times in ten minutes", n)
		}
	})
}

// TestStreamsAlone checks that a cluster works with TCP only, as behind a firewall that blocks UDP.
func TestStreamsAlone(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.net.Lose(1)
		for i := range 3 {
			f.join(fmt.Sprint("m", i+1), i+1).SetState(membership.Ready)
		}
		f.until("all agree", 2*time.Minute, f.agree)
		time.Sleep(10 * time.Minute)
		f.until("and still do", 2*time.Minute, f.agree)
	})
}

// TestAllRestartWithNewAddresses restarts all members as Kubernetes does: at once, with their old names, at new
// addresses that only the service's name resolves to.
func TestAllRestartWithNewAddresses(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var now atomic.Pointer[[]netip.Addr]
		now.Store(new(addrs(1, 2, 3)))
		named := func(o *membership.Options) {
			o.Join = []string{"tidepool.cache.svc"}
			o.Lookup = clustertest.Names(map[string]func() []netip.Addr{"tidepool.cache.svc": func() []netip.Addr { return *now.Load() }})
		}
		f.joinAll(3, named)
		for i := range 3 {
			f.kill(fmt.Sprint("m", i+1))
		}
		now.Store(new(addrs(11, 12, 13)))
		for i := range 3 {
			f.join(fmt.Sprint("m", i+1), 11+i, named).SetState(membership.Ready)
		}
		f.until("all are back", exchanged, f.agree)

		// One after the other, as in a rolling update, each before its death is noticed.
		for i := range 3 {
			f.kill(fmt.Sprint("m", i+1))
			next := slices.Clone(*now.Load())
			next[i] = host(21 + i).Addr()
			now.Store(&next)
			f.join(fmt.Sprint("m", i+1), 21+i, named).SetState(membership.Ready)
			f.until("one is back", exchanged, f.agree)
		}
	})
}

// TestBackBeforeItWasMissed checks that a member that restarts before the others notice its death is seen as joining.
// It scans its storage and owns nothing yet.
func TestBackBeforeItWasMissed(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(3)
		f.all["m2"].SetState(membership.Draining) // so that the last gossip about it differs from the first
		f.all["m2"].SetState(membership.Ready)
		f.until("all agree", exchanged, f.agree)
		f.kill("m2")
		f.join("m2", 2)
		f.until("it is joining", exchanged, func() bool {
			return f.all["m1"].View().Members["m2"].State == membership.Joining && f.agree()
		})
		f.all["m2"].SetState(membership.Ready)
		f.until("it is ready", exchanged, f.agree)
	})
}

func TestThirtyMembers(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(30)
		f.net.Cut(addrs(1, 2, 3, 4, 5, 6, 7), addrs(8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30), false)
		f.until("the lesser part is by itself", 2*time.Minute, func() bool { return len(f.all["m1"].View().Members) == 7 })
		f.until("and so is the larger", 2*time.Minute, func() bool { return len(f.all["m30"].View().Members) == 23 })
		time.Sleep(5 * time.Minute)
		f.net.Heal()
		f.until("both are one", exchanged, f.agree)
		f.kill("m17")
		f.until("a death is seen by all", 30*time.Second, f.agree)
	})
}

func TestTwoWithOneName(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.joinAll(3)
		first := f.all["m2"]
		f.join("m2", 9).SetState(membership.Ready)
		time.Sleep(time.Minute)
		for _, name := range []string{"m1", "m3"} {
			if m := f.all[name].View().Members["m2"]; m.Addr != "10.0.0.2:5002" {
				t.Errorf("%s takes the second for m2: %+v", name, m)
			}
		}
		if f.seen.FilterMessageSnippet("two members have the same name").Len() == 0 || f.all["m1"].Stats().Conflicts == 0 {
			t.Error("nobody says so")
		}
		if err := f.all["m2"].Trouble(); err == nil || !strings.Contains(err.Error(), "two members have the name m2") {
			t.Errorf("the trouble of the second: %v", err)
		}
		f.kill("m2")
		f.until("it is over", time.Minute, func() bool { return f.all["m1"].Trouble() == nil && f.all["m3"].Trouble() == nil })
		f.all["m2"] = first
	})
}
