package node

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

const headless = "my-pool-headless.cache.svc"

func TestMembersAreFoundWithoutDNS(t *testing.T) {
	t.Setenv("MY_POOL_HEADLESS_IP_SERVICE_HOST", "10.96.0.9")
	broken := func(context.Context, string) ([]netip.Addr, error) { return nil, net.ErrClosed }
	if ips, err := orServiceIP(broken)(t.Context(), headless); fmt.Sprint(ips) != "[10.96.0.9]" || err == nil {
		t.Errorf("got %v and %v, want the Service's address and the error of DNS", ips, err)
	}
}

func TestServiceAddressIsUsedOnlyWhileDNSMayLackMembers(t *testing.T) {
	t.Setenv("MY_POOL_HEADLESS_IP_SERVICE_HOST", "10.96.0.9")
	synctest.Test(t, func(t *testing.T) {
		var listed int
		lookUp := orServiceIP(func(context.Context, string) ([]netip.Addr, error) { return make([]netip.Addr, listed), nil })
		for _, isUsed := range [][]bool{{true, true, false}, {true, false, false}} { // by the number of listed pods
			for listed = range isUsed {
				if ips, _ := lookUp(t.Context(), headless); (len(ips) > listed) != isUsed[listed] {
					t.Errorf("with %d listed pods, got %v; want the Service's address: %t", listed, ips, isUsed[listed])
				}
			}
			time.Sleep(dnsCacheTime)
		}
	})
}

func TestOnlyLaterPodsOfAStatefulSetHaveAFounder(t *testing.T) {
	for _, c := range []struct {
		what, member, hostname string
		join                   []string
		want                   string
	}{
		{"a later pod", "my-pool-12", "my-pool-12", []string{headless}, "my-pool-0"},
		{"pod 0", "my-pool-0", "my-pool-0", []string{headless}, ""},
		{"a DaemonSet", "node-1", "my-pool-x7k2p", []string{headless}, ""},
		{"a DaemonSet on nodes that are named like it", "my-pool-1", "my-pool-x7k2p", []string{headless}, ""},
		{"a Deployment", "my-pool-6d4b-24567", "my-pool-6d4b-24567", []string{headless}, ""},
		{"a pod that also joins others", "my-pool-1", "my-pool-1", []string{headless, "pool.corp"}, ""},
		{"a host outside Kubernetes", "my-pool-1", "my-pool-1", []string{"my-pool-headless.corp"}, ""},
		{"a first member", "my-pool-1", "my-pool-1", nil, ""},
	} {
		if got := founderOf(c.member, c.hostname, c.join); got != c.want {
			t.Errorf("%s waits for %q, want %q", c.what, got, c.want)
		}
	}
}

func TestFirstReadinessWaitsForAPeer(t *testing.T) {
	t.Setenv("MY_POOL_HEADLESS_IP_SERVICE_HOST", "10.96.0.9")
	synctest.Test(t, func(t *testing.T) {
		both := []cluster.Member{{Name: "a", Weight: 1, State: cluster.Ready}, {Name: "b", Weight: 1, State: cluster.Ready}}
		isReady := func(w *peerWait, members int, want bool, when string) {
			t.Helper()
			if err := w.check(&membership.View{Self: "a", Ring: cluster.NewRing(both[:members])}); (err == nil) != want {
				t.Errorf("%s: got %v, want ready: %t", when, err, want)
			}
		}
		var meets, lonely, elsewhere peerWait
		meets.start([]string{headless})
		lonely.start([]string{headless})
		elsewhere.start([]string{"pool.corp"})
		isReady(&elsewhere, 1, true, "outside the chart")
		isReady(&meets, 1, false, "alone")
		isReady(&meets, 2, true, "with a peer")
		isReady(&meets, 1, true, "after the peer has left")
		time.Sleep(peerTime)
		isReady(&lonely, 1, true, "after waiting in vain")
	})
}
