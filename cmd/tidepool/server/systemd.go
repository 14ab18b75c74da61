package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Wait returns when ctx ends, or with the error of a listener that ended by itself. If systemd asks for it (sd_notify(3)), it is told when
// the server is ready and when it stops, and its watchdog is answered while clients are served.
func (r *Server) Wait(ctx context.Context) error {
	within, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		r.host.Log.Warn("cannot notify systemd's watchdog: its interval cannot be read", zap.Error(err))
	}
	r.tell(daemon.SdNotifyReady, "STATUS=serving pulls at "+r.Addr.String())
	beating, stop := context.WithCancel(ctx)
	var beats sync.WaitGroup
	if within > 0 {
		beats.Go(func() { watchdog(beating, within, r.beat) })
	}
	err = nil
	select {
	case <-ctx.Done():
	case err = <-r.serveErrors:
	}
	stop() // while a service stops, systemd expects no answers of its watchdog
	beats.Wait()
	r.tell(daemon.SdNotifyStopping, "STATUS=draining requests for at most "+time.Duration(r.live.Load().Config.Drain).String())
	return err
}

// tell sends systemd one message, if it is there. An error does not stop the server.
func (r *Server) tell(lines ...string) {
	if _, err := daemon.SdNotify(false, strings.Join(lines, "\n")); err != nil {
		r.host.Log.Warn("cannot notify systemd: "+lines[0], zap.Error(err))
	}
}

// beatsWithin is how many heartbeats fit into the watchdog's interval, so that a failed one can be repeated.
const beatsWithin = 4

// watchdog calls beat regularly within a watchdog's interval, until ctx ends.
func watchdog(ctx context.Context, within time.Duration, beat func(context.Context)) {
	for every := within / beatsWithin; ctx.Err() == nil; _ = system.Sleep(ctx, every) {
		one, cancel := context.WithTimeout(ctx, every)
		beat(one)
		cancel()
	}
}

// beat tells systemd that clients are served, if they are. A process whose listener is stuck must be restarted.
func (r *Server) beat(ctx context.Context) {
	if err := r.serves(ctx); err == nil {
		r.tell(daemon.SdNotifyWatchdog)
	} else if !errors.Is(err, context.Canceled) {
		r.host.Log.Warn("the client listener is not responding; systemd will restart this process unless it recovers", zap.Error(err))
	}
}

// watchHeader has the secret that marks the watchdog's own requests.
const watchHeader = "Tidepool-Watchdog"

// serves makes a request to the client listener through a new connection, as a client does. Any answer will do, because
// a login or TLS may be required. A reset connection means that this machine has too many, so the listener works.
func (r *Server) serves(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, r.Scheme()+"://"+Reachable(r.Addr.String())+"/v2/", nil)
	if err != nil {
		return err
	}
	req.Header.Set(watchHeader, r.secret)
	// The server is on this machine, so no proxy is used. Its certificate may be for other addresses, so it is not checked.
	client := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	resp, err := client.Do(req)
	if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("no response from %s: %w", r.Addr, err)
	}
	return resp.Body.Close()
}

// watched answers the watchdog's requests, without a log line. It takes the locks of cache and upstreams, which are
// never held for long.
func (r *Server) watched(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !slices.Contains(req.Header[watchHeader], r.secret) {
			h.ServeHTTP(w, req)
			return
		}
		r.host.Store.Stats()
		r.live.Load().Registries.Stats()
		w.WriteHeader(http.StatusNoContent)
	})
}

// Reachable returns an address at which this machine reaches a listener: loopback if it listens on every address.
func Reachable(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return addr
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}
