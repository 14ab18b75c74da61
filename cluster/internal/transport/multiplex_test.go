package transport

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// slowMember answers after a second, and counts the connections to it.
func slowMember(t *testing.T, protocols ...string) (*Client, *networktest.Net, *atomic.Int64) {
	t.Cleanup(func() { time.Sleep(time.Minute) })
	network, dials := &networktest.Net{Travel: time.Microsecond}, new(atomic.Int64)
	id, _ := membership.Identify("m", nil)
	server := &http.Server{TLSConfig: id.Server(), Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		time.Sleep(time.Second)
		_, _ = w.Write([]byte("{}"))
	})}
	server.TLSConfig.NextProtos = protocols
	l, _ := network.Listen("10.0.0.2:1")
	go func() { _ = server.ServeTLS(l, "", "") }()
	pool := &Pool{TLS: func(name string) *tls.Config { return id.Client(name) }, Refused: func(string) {},
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			dials.Add(1)
			return network.Dial(ctx, "10.0.0.1:40000", addr)
		}}
	t.Cleanup(func() { _, _ = pool.Close(), server.Close() })
	return pool.Client(membership.Member{Name: "m", Addr: "10.0.0.2:1"}), network, dials
}

func askAtOnce(x *Client, limit time.Duration) (answered int64, took time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var all sync.WaitGroup
	var n atomic.Int64
	began := time.Now()
	for range 20 {
		all.Go(func() {
			if x.Post(ctx, "/", struct{}{}, &struct{}{}) == nil {
				n.Add(1)
			}
		})
	}
	all.Wait()
	return n.Load(), time.Since(began)
}

func TestQuestionsThatTimeOutCostNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, _, dials := slowMember(t, "h2", "http/1.1")
		for range 10 {
			askAtOnce(x, 100*time.Millisecond)
			joining := x.Member
			joining.State = membership.Joining
			x.pool.members = map[string]membership.Member{"m": joining}
			x.pool.Keep(x.pool.members)
		}
		if n, _ := askAtOnce(x, 1100*time.Millisecond); n != 20 || dials.Load() != 1 {
			t.Errorf("%d answers over %d connections", n, dials.Load())
		}
	})
}

func TestQuestionsToAnEarlierVersionDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, _, _ := slowMember(t, "http/1.1")
		if n, _ := askAtOnce(x, 1100*time.Millisecond); n != 20 {
			t.Errorf("%d answers", n)
		}
	})
}

func TestQuestionsToADeadHostFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, network, _ := slowMember(t, "h2")
		network.Power("10.0.0.2", false)
		if n, took := askAtOnce(x, time.Hour); n > 0 || took > DialTime+time.Millisecond {
			t.Errorf("%d answers after %v", n, took)
		}
	})
}
