package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestWatchdogBeats checks that systemd's watchdog is notified at least twice in its interval, and not at all while the
// server is stuck.
func TestWatchdogBeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const within = time.Minute
		var stuck atomic.Bool
		beats := make(chan struct{}, 100)
		ctx, stop := context.WithCancel(t.Context())
		go watchdog(ctx, within, func(one context.Context) {
			if stuck.Load() {
				<-one.Done()
				return
			}
			beats <- struct{}{}
		})
		<-beats
		for range 10 {
			began := time.Now()
			<-beats
			if took := time.Since(began); took > within/2 {
				t.Errorf("no beat for %v", took)
			}
		}
		stuck.Store(true)
		time.Sleep(3 * within) // virtual
		if n := len(beats); n > 0 {
			t.Errorf("%d beats while all was stuck", n)
		}
		stuck.Store(false)
		<-beats
		stop()
		synctest.Wait()
	})
}

// TestServes checks that every answer of the client listener shows that the server works, also a reset connection. No
// answer shows that it does not.
func TestServes(t *testing.T) {
	answering := func(h http.HandlerFunc) *Server {
		server := httptest.NewServer(h)
		t.Cleanup(server.Close)
		return &Server{Addr: server.Listener.Addr(), secret: "s", host: &feature.Host{Log: zap.NewNop()}}
	}
	login := answering(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) })
	if err := login.serves(t.Context()); err != nil {
		t.Errorf("a listener that wants a login: %v", err)
	}
	full := answering(func(w http.ResponseWriter, _ *http.Request) {
		c, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_ = c.(interface{ SetLinger(int) error }).SetLinger(0)
		_ = c.Close()
	})
	if err := full.serves(t.Context()); err != nil {
		t.Errorf("a listener with too many from here: %v", err)
	}
	release := make(chan struct{})
	stuck := answering(func(http.ResponseWriter, *http.Request) { <-release })
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := stuck.serves(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a listener that is stuck: %v", err)
	}
	close(release)
	closed, err := net.ResolveTCPAddr("tcp", strings.TrimPrefix(origintest.Dead(t), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	gone := &Server{Addr: closed, secret: "s", host: new(feature.Host)}
	if err := gone.serves(t.Context()); err == nil {
		t.Error("a listener that is not there")
	}
}
