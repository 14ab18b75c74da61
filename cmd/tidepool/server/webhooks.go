package server

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/webhook"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
)

// hooked sends the events that follow from a request.
func (l *live) hooked(x proxy.Exchange) {
	switch {
	case l.hooks == nil:
	case x.Method == http.MethodPut && x.Status == http.StatusCreated && x.Ref.Kind == content.KindManifest:
		l.event("image.pushed", x.Ref.String(), map[string]any{"client_network": metrics.Network(x.Client)})
	case x.Status == http.StatusForbidden || x.Status == http.StatusTooManyRequests || x.Status == http.StatusUnauthorized && x.Login:
		subject := x.Ref.String()
		if x.Ref.Registry == "" { // as with a registry that is not configured
			subject = strings.TrimPrefix(x.Request.URL.Path[:min(len(x.Request.URL.Path), maxAuditText)], "/v2/")
		}
		if x.Err != nil && subject != "" && (x.Method == http.MethodGet || x.Method == http.MethodHead) {
			l.event("pull.refused", subject, map[string]any{
				"status": x.Status, "reason": withoutLogin(x.Err.Error(), x.Request), "client_network": metrics.Network(x.Client), "request_id": x.ID})
		}
	}
}

func (l *live) event(kind, subject string, data map[string]any) {
	l.hooks.Send(webhook.Event{Type: kind, Subject: subject, Data: data, Time: time.Now()})
}

// tagMoved sends that a known tag has another digest; the zero digest: it was deleted.
func (r *Server) tagMoved(ref content.Ref, d content.Digest) {
	if l := r.live.Load(); l.hooks != nil && ref.Kind == content.KindManifest {
		data := map[string]any{"deleted": d.IsZero()}
		if !d.IsZero() {
			data["digest"] = d.String()
		}
		l.event("tag.moved", ref.String(), data)
	}
}

// imageHeld sends that a tag does not give what its registry names.
func (r *Server) imageHeld(x cache.HeldTag) {
	if l := r.live.Load(); l.hooks != nil {
		l.event("image.held", x.Ref.String(), newimages.HeldEvent(x))
	}
}

// watchEvery is how often the state is checked for events that no request causes.
const watchEvery = 30 * time.Second

// watchState sends when a limit gets low, the disk fails or a member is lost: once each, until that is over.
func (r *Server) watchState(ctx context.Context, l *live) {
	if l.hooks == nil {
		return
	}
	known := map[string]bool{}
	for ; ctx.Err() == nil; _ = system.Sleep(ctx, watchEvery) {
		is := map[string]bool{}
		happens := func(kind, subject string, data map[string]any) {
			key := kind + "\x00" + subject
			if is[key] = true; !known[key] {
				l.event(kind, subject, data)
			}
		}
		s := r.status(ctx)
		if err := r.store.Health(); err != nil {
			happens("disk.failed", r.cfg.Data, map[string]any{"reason": err.Error()})
		}
		for _, u := range s.Upstreams {
			for _, e := range u.Endpoints {
				for _, a := range e.Accounts {
					if a.Limit != nil && a.Remaining != nil && *a.Remaining*10 <= *a.Limit {
						happens("limit.low", u.Name, map[string]any{"endpoint": e.URL, "account": a.Account, "limit": *a.Limit, "remaining": *a.Remaining})
					}
				}
			}
		}
		if s.Cluster != nil {
			for _, m := range s.Cluster.Lost {
				happens("member.lost", m.Name, map[string]any{"since": m.Since})
			}
		}
		known = is
	}
}

// plainTransport is for what tidepool tells other programs.
func (r *Server) plainTransport() *http.Transport {
	t := http.DefaultTransport.(*http.Transport).Clone()
	if r.environment.Dial != nil {
		t.DialContext = r.environment.Dial
	}
	return t
}
