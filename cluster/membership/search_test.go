package membership_test

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// listing has a member join through a name that lists the first hosts, and takes a while to resolve.
func listing(hosts int, delay time.Duration) func(*membership.Options) {
	return func(o *membership.Options) {
		o.Join = []string{service}
		o.Lookup = func(context.Context, string) (all []netip.Addr, err error) {
			time.Sleep(delay)
			for n := range hosts {
				all = append(all, host(n+1).Addr())
			}
			return all, nil
		}
	}
}

func (f *field) dialsTo(from, to int) (n int) {
	for i := from; i <= to; i++ {
		n += f.net.Dials(host(i))
	}
	return n
}

func TestFirstRoundCallsEveryAddressOnce(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m1", 1, listing(200, 0))
		time.Sleep(time.Second)
		if n := f.dialsTo(2, 200); m.HasSearched() || n > 90 {
			t.Errorf("after a second, it has made %d calls and has searched: %t; want about 80, and more to come", n, m.HasSearched())
		}
		f.until("the search ends", 2*time.Second, m.HasSearched)
		for n := 2; n <= 200; n++ {
			if dials := f.net.Dials(host(n)); dials != 1 {
				t.Fatalf("host %d was called %d times, want once", n, dials)
			}
		}
		time.Sleep(30 * time.Second)
		if n := f.dialsTo(2, 200) - 199; n > 8*14 {
			t.Errorf("later rounds have made %d calls in 30 seconds, want eight in each", n)
		}
	})
}

func TestFirstRoundEndsAtAReadyMember(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		f.join("m1", 1).SetState(membership.Ready)
		m := f.join("m2", 2, listing(200, 0))
		f.until("it finds m1", 3*time.Second, func() bool { return len(m.View().Ring.All()) == 1 })
		calls := f.dialsTo(3, 200)
		f.until("the search ends", 2*time.Second/10, m.HasSearched)
		if more := f.dialsTo(3, 200) - calls; more > 0 {
			t.Errorf("it has made %d more calls", more)
		}
	})
}

func TestMemberSeeksUntilItHasResolvedItsAddresses(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m1", 1, listing(2, 2*time.Second))
		f.join("m2", 2)
		f.until("m2 has called it", time.Second, f.agree)
		if !m.Seeking() || m.HasSearched() {
			t.Error("it takes the first member that calls it for the only other one")
		}
		f.until("it knows that there are no more", 3*time.Second, func() bool { return !m.Seeking() && m.HasSearched() })
	})
}
