package node

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

const headless = "my-pool-headless.cache.svc"

func TestMembersAreFoundWithoutDNS(t *testing.T) {
	t.Setenv("MY_POOL_HEADLESS_IP_SERVICE_HOST", "10.96.0.9")
	broken := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }}
	if ips, err := lookupWith(broken)(t.Context(), headless); fmt.Sprint(ips) != "[10.96.0.9]" || err == nil {
		t.Errorf("got %v and %v, want the Service's address and the error of DNS", ips, err)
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
