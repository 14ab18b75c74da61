package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"strings"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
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
	r := &Server{environment: w.complete(ctx), cfg: cfg, log: log, id: "tidepool-" + strings.ToLower(rand.Text()[:8]), secret: rand.Text(),
		serveErrors: make(chan error, maxServers), activated: make(chan struct{}), pushed: proxy.NewRecentPushes(), asked: upstream.NewCounters()}
	if err := checkVolume(cfg); err != nil {
		return nil, err
	}
	open, err := openListeners(cfg, r.environment) // first, because another tidepool may run here: then nothing else is changed
	if err != nil {
		return nil, err
	}
	if r.audit, err = openAudit(cfg, log); err != nil {
		return nil, errors.Join(ConfigError{err}, open.close())
	}
	if err := r.connect(context.WithoutCancel(ctx)); err != nil {
		r.audit.close()
		return nil, errors.Join(err, open.close())
	}
	r.awaitLists()
	r.uploadStored()
	r.serveAll(open)
	return r, nil
}

// connect makes everything between the listeners and the upstreams, beginning with the upstreams.
func (r *Server) connect(ctx context.Context) (err error) {
	r.ends, r.stopWork = context.WithCancel(ctx)
	if r.tls, err = openTLS(r.cfg, r.log.Named("access")); err != nil {
		return ConfigError{err}
	}
	l, err := r.prepare(r.cfg, readState(limitsPath(r.cfg), r.log))
	if err != nil {
		return err
	}
	r.live.Store(l)
	if err = r.openBucket(); err == nil {
		err = r.openStore(ctx)
	}
	if err == nil {
		err = r.openForwardProxy()
	}
	if err != nil {
		return errors.Join(err, r.abandon(ctx))
	}
	r.openStates(ctx)
	r.numbers = metrics.New(r.metricSources())
	r.activate(l)
	close(r.activated)
	r.makeServers(l)
	return nil
}
