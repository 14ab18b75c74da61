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

func TestQuestionsToADeadHostFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, network, _ := slowMember(t, "h2")
		network.Power("10.0.0.2", false)
		if n, took := askAtOnce(x, time.Hour); n > 0 || took > DialTime+time.Millisecond {
			t.Errorf("%d answers after %v", n, took)
		}
	})
}

// stuckConn delivers nothing more after a while, as a connection does that waits for its next retransmission.
type stuckConn struct {
	net.Conn
	isStuck *atomic.Bool
}

func (c stuckConn) Write(p []byte) (int, error) {
	if c.isStuck.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestConnectionThatHasLostPacketsIsReplaced(t *testing.T) {
	for name, outage := range map[string]func(*Client){
		"after a question": func(x *Client) { askAtOnce(x, 2*time.Second) },
		"after a ping":     func(*Client) { time.Sleep(7 * time.Second) },
	} {
		synctest.Test(t, func(t *testing.T) {
			x, _, dials := slowMember(t, "h2")
			var isStuck atomic.Bool
			dial := x.pool.Dial
			x.pool.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				c, err := dial(ctx, network, addr)
				if dials.Load() == 1 {
					c = stuckConn{c, &isStuck}
				}
				return c, err
			}
			askAtOnce(x, 2*time.Second)
			isStuck.Store(true)
			outage(x)
			if n, _ := askAtOnce(x, 1100*time.Millisecond); n != 20 || dials.Load() != 2 {
				t.Errorf("%s: got %d answers over %d connections, want 20 over the second", name, n, dials.Load())
			}
		})
	}
}
