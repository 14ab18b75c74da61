package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/trace"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/webhook"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// live is what follows from the configuration and can change while the server runs. A reload replaces it as a whole, so
// that each request is served by one configuration.
type live struct {
	cfg        config.Config
	known      map[string]upstreamFlags // of the upstreams; that of "" is for any of them
	registries *upstream.Registries
	callers    *access.Callers // identifies clients by certificate or token
	guard      *access.Guard   // decides who may do what
	images     *imageService
	hooks      *webhook.Sender // nil: there are no webhooks
	traces     *trace.Recorder // nil: nothing is recorded
	clients    http.Handler
	operations http.Handler // the admin API of this server, for everybody and without those of other members
	admin      http.Handler

	pushRule  func(tag content.Ref) cache.PushRule    // nil: there are no rules
	admitRule func(repo content.Ref) *cache.AdmitRule // nil: there are no rules

	end     context.CancelFunc // ends the rules under warm, and what is told to other members
	running sync.WaitGroup
}

// upstreamFlags are what the cache asks of an upstream for each request. To ask a config.Config would copy it each time.
type upstreamFlags struct {
	private, hosted bool
	callers         time.Duration
}

func upstreamFlagsOf(cfg config.Config) map[string]upstreamFlags {
	all := map[string]upstreamFlags{"": {private: cfg.Private("")}}
	for _, name := range cfg.Aliased() {
		all[name] = upstreamFlags{}
	}
	for name := range cfg.Upstreams {
		all[name] = upstreamFlags{cfg.Private(name), cfg.Hosted(name), cfg.Callers(name)}
	}
	return all
}

// hosted reports whether a registry has only what was pushed here. Without an upstream that is what was imported.
func (l *live) hosted(registry string) bool {
	t, configured := l.known[registry]
	return t.hosted || !configured && !l.cfg.AnyUpstream
}

// prepare makes everything of a configuration that needs no store. limits is what is known of upstreams' limits.
func (r *Server) prepare(cfg config.Config, limits []byte) (l *live, err error) {
	l = &live{cfg: cfg, known: upstreamFlagsOf(cfg), pushRule: cfg.PushRules(),
		hooks: webhook.New(r.id, cfg.WebhookTargets(), r.plainTransport(), r.log.Named("webhook")), traces: r.newTraces(cfg)}
	if l.admitRule, err = cfg.AdmitRules(); err != nil {
		return nil, ConfigError{err}
	}
	if l.callers, l.guard, err = r.openAccess(cfg); err != nil {
		return nil, ConfigError{err}
	}
	if l.registries, err = newUpstreams(cfg, r.id, limits, r.asked, r.log, r.environment); err != nil {
		return nil, ConfigError{err}
	}
	return l, nil
}

// activate makes the handlers, and starts the rules under warm.
func (r *Server) activate(l *live) {
	ctx, end := context.WithCancel(r.ends)
	l.end = end
	l.images = r.newImageService(l)
	if l.admitRule != nil {
		r.store.BeginRules(l.cfg.AdmitNames(), l.admitRule)
	}
	l.running.Go(func() { l.images.Keep(ctx, l.cfg.Rules()) })
	l.running.Go(func() { l.hooks.Run(ctx) })
	l.running.Go(func() { l.traces.Run(ctx) })
	l.running.Go(func() { r.watchState(ctx, l) })
	if r.bucket != nil {
		l.running.Go(func() { r.bucket.Watch(ctx) })
	}
	if r.cluster != nil {
		l.registries.Among(len(r.cluster.members.View().Members))
		l.running.Go(func() {
			l.registries.TellLimits(ctx, func(limit string, word []byte) {
				r.cluster.tell(cluster.Event{Kind: cluster.Limited, Of: limit, Body: word})
			})
		})
	}
	l.clients = r.withSetup(l, r.withAbout(l, access.Forwarded(l.cfg.Door.Proxies, &proxy.Handler{
		Store: r.store, Names: clientNames(l.cfg), Candidates: l.cfg.Candidates(), DeniedIsMissing: l.cfg.DeniedIsMissing, Memory: r.store,
		Stead: l.loginMapper(), Guard: l.guard, Pushes: r.pushes(l), Tunnels: r.tunnels, CheckLogin: l.registries.CheckLogin, ID: r.id,
		Hold: time.Duration(l.cfg.Hold), Log: r.log.Named("proxy"), Direct: r.directly(l.cfg.Bucket.DirectClients),
		Frozen: func(tag content.Ref) bool {
			return l.cfg.Aging(tag).Fresh == cache.Forever && !r.inBucket(tag.Registry)
		},
		Observe: func(x proxy.Exchange) {
			r.numbers.Observe(answer(x))
			saving(r.saved, x, r.inBucket(x.Ref.Registry))
			r.seen.add(x)
			r.failures.add(x)
			if x.Ref.Tag != "" && x.Ref.Kind == content.KindManifest && x.Status == http.StatusOK && !isOfCommand(x.Request) {
				r.store.MarkPulled(x.Ref)
			}
			l.hooked(x)
			if l.traces != nil {
				record(x)
			}
			r.audit.pull(x, l.guard)
		},
	})))
	l.operations = r.operations(l).Routes()
	l.admin = access.Forwarded(l.cfg.Door.Proxies, r.audit.orders(l.guard, adminOnly(l.guard, r.ofCluster(l.operations))))
}

// isOfCommand reports whether a command only looks at a tag. tidepool delete does so with all tags of a repository.
func isOfCommand(r *http.Request) bool {
	return r.Method == http.MethodHead && len(r.Header[content.RevalidateHeader]) > 0
}

// operations returns the handler of the admin API.
func (r *Server) operations(l *live) admin.Handler {
	imported := &warm.Warmer{Name: importedName(l.cfg), Places: l.cfg.Candidates()} // also finds images of registries that are not configured
	return r.features.answerOperators(admin.Handler{
		Ready: r.ready, Health: r.health, Offline: l.registries, Saved: func() any { return r.saved.Report() },
		Status: func(ctx context.Context) any { return r.status(ctx) }, Warmer: l.images,
		Ring:    func(ctx context.Context, what string) (any, error) { return r.cluster.ring(ctx, what, l.images.Find) },
		History: r.history(l.images), Tag: l.images.tag, Inventory: r.inventory, Failures: r.failures.report, Images: r.images,
		About: func() any { return r.about(l) }, Lost: r.cluster.lose, Setup: l.setupLines, Report: r.report(l), Clients: r.missingClients(l),
		Days: r.days, Downloads: r.downloads, Chart: r.chart, OwnName: isOwnName(l.guard, l.cfg.Door.URL),
		Metrics: r.numbers.Handler(), Build: r.environment.Build, LogLevel: r.environment.LogLevel,
	}, l.images.Find, imported.Find)
}

// loginMapper returns what maps clients to upstream logins; nil: there is nothing to map.
func (l *live) loginMapper() proxy.LoginMapper {
	if known := l.cfg.Access(); len(known.Rules)+len(known.Issuers) == 0 {
		return nil
	}
	return l.callers
}

// ruleOfPushes returns how a pushed tag is handled.
func (r *Server) ruleOfPushes(tag content.Ref) cache.PushRule {
	if rule := r.live.Load().pushRule; rule != nil && tag.Registry != content.ListsRegistry { // no rule for images is meant for it
		return rule(tag)
	}
	return cache.PushRule{}
}

// ruleOfNew returns the rule for new images of a repository; nil: there is none.
func (r *Server) ruleOfNew(repo content.Ref) *cache.AdmitRule {
	if l := r.live.Load(); l.admitRule != nil {
		return l.admitRule(repo)
	}
	return nil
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
	if r.ends.Err() != nil {
		return nil, errors.New("the server stops")
	}
	old := r.live.Load()
	var l *live
	if err = cfg.CheckAfter(old.cfg); err == nil {
		cfg, waiting = cfg.Over(r.cfg)
		l, err = r.prepare(cfg, old.registries.Ledger())
	}
	if err != nil {
		r.Refuse(err)
		return nil, fmt.Errorf("the new configuration cannot be used: %w", err)
	}
	old.end()
	old.running.Wait() // rules of both would undo each other's pins
	r.activate(l)
	r.live.Store(l)
	r.refused.Store(nil)
	r.retired.Go(func() { r.retire(old.registries) })
	return waiting, nil
}

// Refuse records why a changed configuration is not used, as one that cannot be read. That is a remark in the server's health until a
// Reload succeeds.
func (r *Server) Refuse(err error) { r.refused.Store(&err) }

// configHealth reports a configuration that is not used. The next process that starts with it ends at once.
func (r *Server) configHealth() admin.Check {
	c := admin.Check{Name: "configuration", Mild: true}
	if err := r.refused.Load(); err != nil {
		c.Err = fmt.Errorf("the changed configuration is refused, and the one before it is used: %w", *err)
	}
	return c
}
