package upstream

import (
	"context"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// FreshProof is how long an anonymous token proves that a repository is public. It stays valid for longer, even if that turns private.
const FreshProof = 10 * time.Second

// anonymousPass travels with the anonymous requests of an inquiry, and records the age of their tokens.
type anonymousPass struct {
	needsFresh bool
	began      time.Time

	mu     sync.Mutex
	issued time.Time // of the last token; zero: the endpoint has asked for none
}

type anonymousPassKey struct{}

func newAnonymousPass(needsFresh bool) *anonymousPass {
	return &anonymousPass{needsFresh: needsFresh, began: time.Now()}
}

// context returns ctx for requests without credentials.
func (p *anonymousPass) context(ctx context.Context) context.Context {
	req := content.RequestOf(ctx, content.Ref{})
	req.Anonymous = true
	return context.WithValue(req.Context(ctx), anonymousPassKey{}, p)
}

// anonymousPassOf returns nil outside an inquiry, on which accepts and use may be called too.
func anonymousPassOf(ctx context.Context) *anonymousPass {
	p, _ := ctx.Value(anonymousPassKey{}).(*anonymousPass)
	return p
}

func (p *anonymousPass) accepts(t issuedToken) bool {
	return p == nil || !p.needsFresh || p.began.Sub(t.issued) < FreshProof
}

func (p *anonymousPass) use(t issuedToken) {
	if p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.issued = t.issued
	}
}

// allowedAt returns when the registry decided to allow the requests.
func (p *anonymousPass) allowedAt() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.issued.IsZero() {
		return p.began
	}
	return p.issued
}

func (p *anonymousPass) isFresh() bool { return p.began.Sub(p.allowedAt()) < FreshProof }

// noteAnonymousSuccess ends what failed anonymous requests have taught about an endpoint.
func (e *endpoint) noteAnonymousSuccess() {
	e.markAnswering()
	e.anonymousDenials.clear()
	e.learn(func(q *quirks) { q.anonymousHangsUntil = time.Time{} })
}
