package membership_test

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
)

type lookup func(context.Context, string) ([]netip.Addr, error)

const service = "tidepool.cache.svc"

// TestANameThatLeadsNowhere checks that a name to join that does not resolve is reported after a while, then at
// intervals, until it resolves.
func TestANameThatLeadsNowhere(t *testing.T) {
	testenv.Slow(t)
	fails := func(err error) lookup {
		return func(context.Context, string) ([]netip.Addr, error) { return nil, err }
	}
	for why, finds := range map[string]lookup{
		"no such host":                           clustertest.Names(nil),
		"it has no address":                      fails(nil),
		"the DNS server did not respond in time": fails(&net.DNSError{Err: "i/o timeout", IsTimeout: true}),
		"is unreachable":                         fails(&net.DNSError{Err: "read udp 10.0.0.1:40000: connection refused"}),
	} {
		t.Run(why, func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				var now atomic.Value
				now.Store(finds)
				m := f.join("m2", 2, func(o *membership.Options) {
					o.Join = []string{service}
					o.Lookup = func(ctx context.Context, host string) ([]netip.Addr, error) { return now.Load().(lookup)(ctx, host) }
				})
				warned := func() int { return f.seen.FilterMessageSnippet("problem with other members").Len() }
				time.Sleep(50 * time.Second)
				if err := m.Trouble(); err != nil || warned() > 0 {
					t.Errorf("at first: %v, %d warnings", err, warned())
				}
				time.Sleep(30 * time.Second)
				err := m.Trouble()
				if err == nil || !strings.Contains(err.Error(), service) || !strings.Contains(err.Error(), why) || warned() != 1 {
					t.Errorf("after a while: %v, %d warnings", err, warned())
				}
				time.Sleep(time.Hour)
				if n := warned(); n < 6 || n > 8 {
					t.Errorf("in an hour it was said %d times", n)
				}
				f.join("m1", 1)
				now.Store(lookup(clustertest.Names(map[string]func() []netip.Addr{service: func() []netip.Addr { return addrs(1) }})))
				f.until("it is found", exchanged, f.agree)
				if err := m.Trouble(); err != nil {
					t.Errorf("it leads somewhere: %v", err)
				}
			})
		})
	}
}

// TestTheFirstPodIsInNoTrouble has the first pod of a StatefulSet. Its service's name has no address at first, and then
// only the pod's own.
func TestTheFirstPodIsInNoTrouble(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var found atomic.Pointer[[]netip.Addr]
		found.Store(new([]netip.Addr))
		m := f.join("m1", 1, func(o *membership.Options) {
			o.Join, o.Lookup = []string{service}, clustertest.Names(map[string]func() []netip.Addr{
				service: func() []netip.Addr { return *found.Load() },
			})
		})
		for i := range 300 {
			time.Sleep(time.Second)
			if err := m.Trouble(); err != nil {
				t.Fatal(err)
			}
			if i == 40 {
				found.Store(new(addrs(1)))
			}
		}
		if n := f.seen.FilterMessageSnippet("trouble").Len(); n > 0 {
			t.Errorf("%d warnings", n)
		}
	})
}

// TestNobodyAnswers checks that there is a problem in the log if all members to join have addresses but none responds.
func TestNobodyAnswers(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		m := f.join("m2", 2) // m1, which it is to join, does not run
		time.Sleep(65 * time.Second)
		said := f.seen.FilterMessageSnippet("problem with other members").All()
		if err := m.Trouble(); err == nil || len(said) != 1 || said[0].ContextMap()["error"] != err.Error() {
			t.Errorf("%v, %v", err, said)
		}
		f.join("m1", 1)
		f.until("it is there", exchanged, f.agree)
		if err := m.Trouble(); err != nil {
			t.Error(err)
		}
	})
}
