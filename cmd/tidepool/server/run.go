package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Start opens the listeners, connects the packages and serves. It does not need an upstream. Background work ends with
// Stop, not with ctx.
func Start(ctx context.Context, cfg config.Config, log *zap.Logger, w Environment) (*Server, error) {
	if !system.Serves {
		return nil, fmt.Errorf("a tidepool server runs on Linux, macOS and FreeBSD, not on %s: run it in a container or in WSL; "+
			"the other commands can use it from here", runtime.GOOS)
	}
	if err := checkVolume(cfg); err != nil {
		return nil, err
	}
	w = w.complete(ctx)
	open, err := openListeners(cfg, w) // first, because another tidepool may run here: then nothing else is changed
	if err != nil {
		return nil, err
	}
	h := feature.NewHost(w.Timing)
	r := &Server{Addr: open.clients.Addr(), environment: w, host: h, secret: rand.Text(), serveErrors: make(chan error, maxServers),
		pushed: proxy.NewRecentPushes(), asked: upstream.NewCounters()}
	h.Config, h.ID, h.Addr, h.Started = cfg, "tidepool-"+strings.ToLower(rand.Text()[:8]), r.Addr, time.Now()
	h.Log, h.Build, h.Now, h.Dial, h.Reload, h.IsSample = log, w.Build, w.Now, w.Dial, w.Reload, w.IsSample
	h.Live = func() *feature.Live { return r.live.Load().Live }
	ctx = context.WithoutCancel(ctx)
	h.Ends, r.stopWork = context.WithCancel(ctx)
	if err := r.connect(ctx); err != nil {
		return nil, errors.Join(err, r.abandon(ctx), open.close())
	}
	if h.Cluster != nil {
		r.startLearning()
		h.Cluster.Serve(func(s *http.Server, l net.Listener) { r.serve(byTLS(s), l) })
	}
	r.awaitLists()
	r.serveAll(open)
	return r, nil
}

// connect makes everything between the listeners and the upstreams, beginning with the upstreams. Background work starts last, because it
// calls the features' sources and hooks.
func (r *Server) connect(ctx context.Context) (err error) {
	h := r.host
	hook := r.environment.Hook
	h.Resolver = hook.Resolver
	if h.TLS, err = guard.OpenTLS(h.Config, h.Log.Named("access")); err != nil {
		return config.Unusable(err)
	}
	l, err := r.prepare(h.Config, h.ReadState(upstreams.LimitsFile))
	if err != nil {
		return err
	}
	r.live.Store(l)
	h.Metrics = metrics.Sources{Dropped: r.environment.Dropped, Refused: func() bool { return r.refused.Load() != nil }, Version: h.Build.Version}
	w := &feature.Wiring{Cache: r.storeOptions(), Source: feature.SourceOf(func(registry string) content.Source { return h.Live().Source(registry) })}
	for _, newFeature := range slices.Concat(hook.Features, features) {
		f, err := newFeature(h, w)
		if err != nil {
			return err
		}
		r.features = append(r.features, f)
	}
	if err := r.openStore(ctx, w); err != nil {
		return err
	}
	for _, f := range r.features {
		if err := f.Start(); err != nil {
			return err
		}
	}
	h.Metrics.Cache = h.Store.Stats
	r.numbers = metrics.New(h.Metrics)
	if err := r.route(l); err != nil {
		return err
	}
	r.activate(l)
	r.makeServers(l)
	h.Store.Start()
	h.Lists.Start()
	h.StartWork()
	*hook = feature.TestHook{Resolver: h.Resolver, Host: h, Clients: r.clients, Draining: &r.draining, Serves: r.serves,
		Routes: func() *feature.Routes { return &r.live.Load().routes }}
	return nil
}
