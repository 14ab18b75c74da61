package audit

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

type webhookService struct {
	feature.Base
	*feature.Host
}

// NewWebhooks makes the feature that decides which requests and states are events for other programs. Package webhook sends them.
func NewWebhooks(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &webhookService{Host: h}
	w.Cache.Replaced = s.tagMoved
	w.OnUnpushed(func(p cache.Pin) {
		if p.Owner == cache.PushOwner && p.Ref.Tag != "" {
			s.tagMoved(p.Ref, content.Digest{})
		}
	})
	return s, nil
}

func (s *webhookService) Serve(l *feature.Live, r *feature.Routes) error {
	if l.Webhooks != nil {
		r.Go(l.Webhooks.Run)
		r.Go(func(ctx context.Context) { s.watchState(ctx, l) })
		r.Observe(func(x proxy.Exchange) { notify(l, x) })
	}
	return nil
}

// Health returns a check for each webhook. One that fails does not make tidepool unhealthy, because pulls do not depend on it.
func (s *webhookService) Health() (checks []admin.Check) {
	for i, err := range s.Live().Webhooks.Failures() {
		if err != nil {
			err = fmt.Errorf("events are not being delivered: %w", err)
		}
		checks = append(checks, admin.Check{Name: fmt.Sprintf("webhooks[%d]", i), Err: err, Mild: true})
	}
	return checks
}

// notify sends the events that follow from a request.
func notify(l *feature.Live, x proxy.Exchange) {
	switch {
	case x.Method == http.MethodPut && x.Status == http.StatusCreated && x.Ref.Kind == content.KindManifest:
		l.Notify("image.pushed", x.Ref.String(), map[string]any{"client_network": metrics.Network(x.Client)})
	case x.Status == http.StatusForbidden || x.Status == http.StatusTooManyRequests || x.Status == http.StatusUnauthorized && x.Login:
		subject := x.Ref.String()
		if x.Ref.Registry == "" { // as with a registry that is not configured
			subject = strings.TrimPrefix(feature.Shorten(x.Request.URL.Path), "/v2/")
		}
		if x.Err != nil && subject != "" && (x.Method == http.MethodGet || x.Method == http.MethodHead) {
			l.Notify("pull.refused", subject, map[string]any{
				"status": x.Status, "reason": feature.Reason(x), "client_network": metrics.Network(x.Client), "request_id": x.ID})
		}
	}
}

// tagMoved sends that a known tag has another digest; the zero digest: it was deleted.
func (s *webhookService) tagMoved(ref content.Ref, d content.Digest) {
	if l := s.Live(); l.Webhooks != nil && ref.Kind == content.KindManifest {
		data := map[string]any{"deleted": d.IsZero()}
		if !d.IsZero() {
			data["digest"] = d.String()
		}
		l.Notify("tag.moved", ref.String(), data)
	}
}

// watchEvery is how often the state is checked for events that no request causes.
const watchEvery = 30 * time.Second

// watchState sends when a limit gets low, the disk fails or a member is lost: once each, until that is over.
func (s *webhookService) watchState(ctx context.Context, l *feature.Live) {
	known := map[string]bool{}
	for ; ctx.Err() == nil; _ = system.Sleep(ctx, watchEvery) {
		is := map[string]bool{}
		s.eachTrouble(l, func(kind, subject string, data map[string]any) {
			key := kind + "\x00" + subject
			is[key] = true
			if !known[key] {
				l.Notify(kind, subject, data)
			}
		})
		known = is
	}
}

func (s *webhookService) eachTrouble(l *feature.Live, found func(kind, subject string, data map[string]any)) {
	if err := s.Store.Health(); err != nil {
		found("disk.failed", s.Config.Data, map[string]any{"reason": err.Error()})
	}
	for _, u := range l.Registries.Stats() {
		for _, e := range u.Endpoints {
			for _, a := range e.Accounts {
				if a.Limit >= 0 && a.Remaining*10 <= a.Limit {
					found("limit.low", u.Registry, map[string]any{"endpoint": e.URL, "account": a.Account, "limit": a.Limit, "remaining": a.Remaining})
				}
			}
		}
	}
	if s.Cluster != nil {
		for name, since := range s.Cluster.Unreachable() {
			found("member.lost", name, map[string]any{"since": since})
		}
	}
}
