package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/webhook"
	"github.com/tidepool-oci/tidepool/metrics/trace"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// live is a configuration with its handlers and its work.
type live struct {
	*feature.Live
	callers   *access.Callers // identifies clients by certificate or token
	pushRules config.PushRules

	routes         feature.Routes
	membersClients http.Handler // for the requests of clients that other members pass on

	end     context.CancelFunc // ends the work
	running sync.WaitGroup
}

// prepare makes everything of a configuration that needs no store. limits is what is known of upstreams' limits.
func (r *Server) prepare(cfg config.Config, limits []byte) (l *live, err error) {
	h := r.host
	if host, port, _ := net.SplitHostPort(string(cfg.Listen)); port == "0" { // image names may begin with the real address
		_, port, _ = net.SplitHostPort(h.Addr.String())
		cfg.Listen = config.Address(net.JoinHostPort(host, port))
	}
	l = &live{Live: feature.NewLive(cfg), pushRules: cfg.PushRules()}
	l.Names = names.New(cfg, h.HasImported)
	l.Webhooks = webhook.New(h.ID, webhookTargets(cfg.Webhooks), h.Transport(), h.Log.Named("webhook"))
	var previous *access.Callers
	if old := r.live.Load(); old != nil {
		previous = old.callers
	}
	if l.callers, l.Guard, err = guard.Open(cfg, h.TLS, previous, h.Log.Named("access")); err != nil {
		return nil, config.Unusable(err)
	}
	o := upstream.Options{
		Offline: cfg.Offline, AnyUpstream: cfg.AnyUpstream, Hosted: append(cfg.HostedNames(), content.ListsRegistry),
		Uplink: cfg.Uplink.At, IsPriced: cfg.Uplink.Price != 0, ID: h.ID, Version: h.Build.Version,
		Dial: h.Dial, Log: h.Log.Named("upstream"), Ledger: limits, Counters: r.asked, Pulled: h.Pulled, Waited: h.Stopwatch.Waited,
		Resolver: h.Resolver,
		Hold:     cmp.Or(time.Duration(cfg.Hold), -1), // requests do not wait
	}
	if cfg.Traces.URL.Host != "" {
		o.Trace = trace.RoundTrip
	}
	if l.Registries, err = upstream.New(cfg.RegistryConfigs(), o); err != nil {
		return nil, config.Unusable(err)
	}
	return l, nil
}

// activate starts the work of a configuration.
func (r *Server) activate(l *live) {
	ctx, end := context.WithCancel(r.host.Ends)
	l.end = end
	for _, begin := range l.routes.Begins {
		begin()
	}
	for _, work := range l.routes.Work {
		l.running.Go(func() { work(ctx) })
	}
}

// current serves a request by the configuration that is in force when it comes.
func (r *Server) current(of func(*live) http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) { of(r.live.Load()).ServeHTTP(w, req) })
}

// Reload puts another configuration in force, or leaves everything as it is and returns why. waiting are the keys that have
// new values and take effect only at the next start. Requests under way are finished with the old configuration.
func (r *Server) Reload(cfg config.Config) (waiting []string, err error) {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	if r.host.Ends.Err() != nil {
		return nil, errors.New("the server is stopping")
	}
	old := r.live.Load()
	l, waiting, err := r.prepareNext(old, cfg)
	if err != nil {
		r.Refuse(err)
		return nil, fmt.Errorf("the new configuration cannot be used: %w", err)
	}
	old.end()
	old.running.Wait() // rules of both would undo each other's pins
	r.activate(l)
	r.live.Store(l)
	r.noteCredentials()
	r.refused.Store(nil)
	r.retired.Go(func() { r.retire(old.Registries) })
	return waiting, nil
}

// prepareNext makes everything of a changed configuration, and changes nothing.
func (r *Server) prepareNext(old *live, cfg config.Config) (l *live, waiting []string, err error) {
	if err := cfg.CheckAfter(old.Config); err != nil {
		return nil, nil, err
	}
	cfg, waiting = cfg.Over(r.host.Config)
	if l, err = r.prepare(cfg, old.Registries.Ledger()); err != nil {
		return nil, nil, err
	}
	stayOffline(old, l)
	l.Registries.Inherit(old.Registries, func(name string) bool { return reflect.DeepEqual(old.Config.Upstreams[name], cfg.Upstreams[name]) })
	if err := r.route(l); err != nil {
		return nil, nil, errors.Join(err, l.Registries.Close())
	}
	return l, waiting, nil
}

// stayOffline carries tidepool offline on over to the next configuration, because a reload for another reason must not use a link that the
// operator has closed. What the old configuration has set ends with it.
func stayOffline(old, next *live) {
	all, upstreams := old.Registries.Offline()
	if all && !old.Config.Offline {
		next.Registries.SetOffline("", true)
	}
	for name, isOffline := range upstreams {
		if u := old.Config.Upstreams[name]; isOffline && (u == nil || !u.Offline) {
			next.Registries.SetOffline(name, true)
		}
	}
}

// Refuse records why a changed configuration is not used, as one that cannot be read. That is a remark in the server's health until a
// Reload succeeds.
func (r *Server) Refuse(err error) { r.refused.Store(&err) }

// configHealth reports a configuration that is not used. The next process that starts with it ends at once.
func (r *Server) configHealth() admin.Check {
	c := admin.Check{Name: "configuration", Mild: true}
	if err := r.refused.Load(); err != nil {
		c.Err = fmt.Errorf("the changed configuration was rejected, and the previous one stays in effect: %w", feature.Confidential(*err))
	}
	return c
}

// retireCheck is how often to look whether the last downloads of an old configuration have ended. Other requests to
// upstreams take less than that.
const retireCheck = time.Minute

// retire closes the clients of upstreams when nobody uses them any more, or when the server stops.
func (r *Server) retire(registries *upstream.Registries) {
	busy := func(s upstream.Stats) bool { return s.Fetches > 0 }
	for system.Sleep(r.host.Ends, retireCheck) == nil && slices.ContainsFunc(registries.Stats(), busy) {
	}
	if err := registries.Close(); err != nil {
		r.host.Log.Warn("cannot close connections of the last configuration", zap.Error(err))
	}
}

func webhookTargets(webhooks []config.Webhook) (all []webhook.Target) {
	for _, w := range webhooks {
		t := webhook.Target{URL: w.URL.String(), TokenFile: w.TokenFile}
		for _, e := range w.Events {
			t.Types = append(t.Types, string(e))
		}
		all = append(all, t)
	}
	return all
}
