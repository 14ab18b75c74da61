package upstream

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
)

// gate decides whether an endpoint may be asked now. Whatever goes to the endpoint or to its token server enters here: a
// fetch as a whole, the login for it, and each HTTP request. It passes at once, waits, or is refused with whose limit that is
// and until when. Whoever has passed leaves with the result, by which the gate decides about the next ones.
//
// All that decides about this is the state of the gate. It is saved, told to other members, and shown.
type gate struct {
	pullsAnswered atomic.Uint64 // tells whether a pull has overtaken another request
	responses     atomic.Uint64 // of the endpoint and its token server, with any status

	client *registryClient
	at     *endpoint

	queue    // of HTTP requests that wait for the rate; its mutex guards all below
	health   health
	refusing refusing
	blobs    blobHealth
	rate     rate
	pulls    pulls
	learned  learned
	accounts accounts
	private  map[string]time.Time // paths that an anonymous retry was refused, and when

	isSuspect  bool                 // a ping is finding out whether the endpoint is slow or down
	watchUntil time.Time            // see isWatched; zero: the endpoint is not being watched
	stalled    map[string]lastStall // by a blob's path
	renewals   map[renewalKey]renewal
}

const (
	// A pause grows from the first to the long one with each failure or refusal in a row. The first pair is for endpoints that fail
	// or limit requests without saying for how long: most do for a second. The second is for refused pulls and logins.
	firstPause, longPause = time.Second, time.Minute
	firstBlock, longBlock = time.Minute, 15 * time.Minute
)

// doubled returns the n-th pause.
func doubled(first, longest time.Duration, n int) time.Duration {
	return min(longest, first<<min(n-1, 10))
}

// entry is what wants to pass a gate.
type entry struct {
	kind   entryKind
	login  credential  // that is to be used
	pull   bool        // the request with this login counts as a pull
	repo   string      // that the request is for
	object content.Ref // that a fetch is for
}

// entry returns the entry for making q with a login.
func (q query) entry(login credential) entry {
	return entry{kind: withLogin, login: login, pull: q.counted(), repo: q.repo}
}

type entryKind uint8

const (
	wholeFetch  entryKind = iota // one attempt to get something, by any number of requests; passes while the endpoint answers
	withLogin                    // passes if the login was not refused and has pulls left
	httpRequest                  // passes as soon as the rate allows it
)

// visit is an entry that has passed.
type visit struct {
	entry
	gate          *gate
	since         time.Time
	trial         chan struct{} // of a fetch that finds out whether the endpoint answers again
	isBackground  bool          // no client waits for it
	isProbe       bool
	isSpare       bool   // the cache has an answer of its own
	brought       bool   // the fetch has brought content
	pullsAnswered uint64 // gate.pullsAnswered when it began

	// These are for a fetch.
	ctx            context.Context // of its requests
	cancel         context.CancelCauseFunc
	hasAlternative atomic.Bool // it waits for a response, and another endpoint is left to ask

	// These are for a pull.
	number     uint64 // 0: it is none
	spender    fair.Client
	ledger     *fair.Ledger // holds the pull for the spender
	isCounted  bool         // the registry has said that it counts the pull
	isDoubtful bool         // it has not answered, and may count it
}

// enter lets in pass, after a wait if that is short, or returns why not. The caller calls leave.
func (g *gate) enter(ctx context.Context, in entry) (p *visit, err error) {
	p = &visit{entry: in, gate: g, since: time.Now(), pullsAnswered: g.pullsAnswered.Load()}
	if in.kind != wholeFetch {
		defer g.client.waited(ctx, forLimit, p.since)
	}
	switch in.kind {
	case wholeFetch:
		p.isBackground = isBackground(ctx)
		p.isProbe = isProbe(ctx)
		p.isSpare = content.SpareOf(ctx)
		if p.trial, err = g.awaitHealth(ctx); err == nil {
			p.ctx, p.cancel = context.WithCancelCause(context.WithValue(ctx, visitKey{}, p))
		}
	case withLogin:
		if err = g.suspended(in.login); err == nil && in.pull {
			err = g.reservePull(ctx, p)
		}
	case httpRequest:
		p.since, err = g.awaitTurn(ctx)
	}
	if err != nil {
		return nil, err
	}
	return p, nil
}

// leave ends what has passed. err is its result: a refusal counts as an answer.
func (p *visit) leave(err error) {
	g := p.gate
	switch p.kind {
	case wholeFetch:
		p.cancel(context.Canceled)
		g.noteHealth(p, err)
	case withLogin:
		g.mu.Lock()
		defer g.mu.Unlock()
		g.endPull(p)
	case httpRequest:
		limit, refused := errors.AsType[*content.LimitedError](err)
		g.mu.Lock()
		defer g.mu.Unlock()
		if refused {
			g.rate.refuse(p.since, limit.Until, time.Now())
			g.refuseLate()
			return
		}
		g.rate.serve(p.since, time.Now())
		g.serve(g)
	}
}

// refusal returns the error for a request that is not sent because of a known limit. It says nothing new about the endpoint.
func (g *gate) refusal(l *content.LimitedError) *upstreamError {
	g.client.count.unasked.Add(1)
	return &upstreamError{kind: l, text: l.Error(), unasked: true}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
