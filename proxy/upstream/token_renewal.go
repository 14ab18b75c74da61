package upstream

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// A registry may stop accepting a token before it expires, and not all of them say so with a challenge. Other clients never notice, because
// each pull gets a new token. So the refusal of a stored token counts only once a new token has been refused too.

// renewalPause is how long a token is not renewed after a renewal that did not help, so that denied pulls cannot flood the token server.
const renewalPause = time.Minute

// renewalKey identifies the renewals for one repository and account.
type renewalKey struct {
	scope     string
	who       credential
	isInvalid bool // the registry has blamed the token itself, which denied pulls must not keep from being renewed
}

// mustRenewKey marks the context of a request that is exempt from renewalPause, because its refusal would withdraw cached content.
type mustRenewKey struct{}

// isRepeat reports whether a request repeats one whose refusal would withdraw cached content.
func isRepeat(ctx context.Context) bool { return ctx.Value(mustRenewKey{}) != nil }

// mayRefuseToken reports whether r may be the response to a token that its server no longer accepts.
func mayRefuseToken(r *response) bool {
	isRefusal := isDenial(r.StatusCode) || r.StatusCode == http.StatusBadRequest
	return isRefusal && r.asked.write == nil && !r.isLimit() && markedScope(r) != chain.Object && !r.isOutageAs401()
}

// renewal is the last replacement of a refused token, unless that has helped.
type renewal struct {
	replaced Secret
	when     time.Time
}

// tokenRenewals are the recent renewals at one endpoint.
type tokenRenewals struct {
	mu   sync.Mutex
	last map[renewalKey]renewal
}

// begin reports whether a refused token is to be replaced. Requests that were refused with the same token share one renewal.
func (t *tokenRenewals) begin(ctx context.Context, key renewalKey, refused Secret) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.last[key]
	isPaused := time.Since(last.when) < renewalPause && !isRepeat(ctx)
	if !isPaused {
		t.last = merge.Keep(t.last, maxMarks, key, renewal{refused, time.Now()})
	}
	return !isPaused || last.replaced == refused
}

// end ends the pause if the new token is accepted, since the request was not a denied one then.
func (t *tokenRenewals) end(key renewalKey, r *response) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.StatusCode < http.StatusBadRequest || r.StatusCode == http.StatusNotFound {
		delete(t.last, key)
	} else if last, ok := t.last[key]; ok {
		t.last[key] = renewal{when: last.when} // the token server may have issued the same token again
	}
}

func (d *loginRequest) refusesToken(r *response) bool {
	return d.sent.answer.scheme == bearer && d.in.login.bearer == "" && mayRefuseToken(r)
}

// shouldRenew reports whether the request that r has refused is to be repeated with a new token.
func (d *loginRequest) shouldRenew(ctx context.Context, r *response) bool {
	if d.sent.fresh || d.refused != "" {
		return false
	}
	if d.conf.CallerTTL > 0 && r.StatusCode == http.StatusUnauthorized {
		return true // clients would request as many tokens without tidepool, and expect a new permission to apply at once
	}
	if d.logins.wasRejected(d.in.login) {
		return true // the token may be an anonymous one, and the suspension has already limited the attempts
	}
	d.renewal = renewalKey{d.e.scope(d.q), d.in.login.unread(), strings.Contains(r.Header.Get("WWW-Authenticate"), "invalid_token")}
	return d.e.renewals.begin(ctx, d.renewal, d.sent.header)
}

// renew prepares the repetition of a request whose token r has refused. If r names another token server, that may be a gateway's, so the
// request starts over without a token, as any other client's would.
func (d *loginRequest) renew(r *response, isNewChallenge bool) {
	d.refused = d.sent.header
	d.asked = d.sent.answer
	d.state = loginChallenged
	if isNewChallenge {
		r.drop()
		d.sent = authorization{}
		d.state = loginAnonymous
	}
}
