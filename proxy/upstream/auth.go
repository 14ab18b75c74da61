package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
)

// authorization is the login that one request sends.
type authorization struct {
	header Secret    // the Authorization; empty: nothing
	answer challenge // what it answers
	fresh  bool      // made for this request: where it is refused, another like it would be too
}

// loginState is how far a request has come with its login.
type loginState uint8

const (
	loginAnonymous  loginState = iota // it is made without one, because the endpoint has asked for none
	loginChallenged                   // the endpoint has asked for one
	loginAuthorized                   // it is made with that
	loginRefused                      // the endpoint does not accept it
)

// loginRequest makes one request to an endpoint with one login, in the form that the endpoint asks for.
type loginRequest struct {
	*registryClient
	e       *endpoint
	q       query
	in      *grant
	state   loginState
	asked   challenge     // that is to be answered
	sent    authorization // by the last request
	refused Secret        // a stored token that was refused, and is being replaced
	renewal renewalKey    // of that token
	tries   int           // requests made
	verdict verdict       // on the last 401 or 403

	hasTrial bool // see awaitTrial
}

// ask makes the request q to e and returns the answer if it is content.
func (c *registryClient) ask(ctx context.Context, e *endpoint, q query) (*response, error) {
	r, err := c.send(ctx, e, q)
	if err != nil {
		return nil, err
	}
	if err := c.checkResponse(q, r); err != nil {
		r.drop()
		return nil, err
	}
	if !isVisibilityCheck(ctx) {
		e.markAnswering()
	}
	return r, nil
}

// send makes the request q to e. Every request to an endpoint is made here, so that all secrets are treated alike.
func (c *registryClient) send(ctx context.Context, e *endpoint, q query) (*response, error) {
	send := func(ctx context.Context) (*response, error) {
		if q.rejection != nil {
			return c.retryAnonymously(ctx, e, q, q.rejection)
		}
		r, err := c.sendWithLogins(ctx, e, q)
		if err != nil {
			return c.retryAnonymously(ctx, e, q, err)
		}
		return r, nil
	}
	if q.isWrite() {
		return send(ctx)
	}
	return c.hedged(ctx, e, send)
}

// sendWithLogins uses the first login that is accepted and has pulls left.
func (c *registryClient) sendWithLogins(ctx context.Context, e *endpoint, q query) (r *response, err error) {
	q.exhausted = map[string]error{}
	for range len(c.conf.Credentials) + 2 { // each is refused once, and so may be one that was replaced since
		began := time.Now()
		in, none := c.identify(ctx, e, q)
		c.waited(ctx, forAuthentication, began)
		switch {
		case none != nil && err != nil && errors.Is(none, errNoLogin):
			return nil, err // it says more
		case none != nil:
			return nil, none
		}
		d := loginRequest{registryClient: c, e: e, q: q, in: in}
		r, err = d.run(ctx)
		another := errors.Is(err, errReplaced)
		isExhausted := err == nil && r.isLimit() && c.scopeOf(r) == chain.Account
		if isExhausted && c.conf.CredentialsTogether && !in.login.anonymous() {
			err = c.refusal(r)
			q.exhausted[in.login.account()] = err
			another = true
		}
		in.release()
		if err == nil && r.isPull() {
			c.count.pulls.Add(1)
			if c.shared.Pulled != nil {
				c.shared.Pulled(ctx, c.name, q.repo)
			}
		}
		if !another {
			return r, err
		}
	}
	return nil, err
}

// run makes the request until the endpoint has accepted or refused the login. An answer of another server is final.
func (d *loginRequest) run(ctx context.Context) (r *response, err error) {
	defer d.endTrial()
	if d.asked = d.e.knows().login; d.asked.scheme != open {
		d.state = loginChallenged
		if err := d.awaitTrial(ctx, nil); err != nil {
			return nil, err
		}
	}
	for {
		began := time.Now()
		switch d.state {
		case loginAnonymous, loginAuthorized:
			if r, err = d.doFollowingRedirects(ctx, d.e, d.q, d.sent.header); err != nil {
				d.in.mayHaveCounted = !errors.Is(err, content.ErrLimited)
				return nil, err
			}
			if d.sent.answer.scheme == basic && (r.foreign || r.StatusCode < 400) { // who is sent elsewhere is welcome
				d.logins.accept(d.e, d.in.login)
			}
			if d.refused != "" {
				d.e.renewals.end(d.renewal, r)
			}
			if r.foreign {
				return r, nil
			}
			if isDenial(r.StatusCode) || r.StatusCode == http.StatusNotFound { // next may answer these with the credentials
				if err := d.awaitTrial(ctx, r); err != nil {
					r.drop()
					return nil, err
				}
			}
			if !d.next(ctx, r) {
				return r, nil
			}
		case loginChallenged:
			if err := d.authorize(ctx, r); err != nil {
				return nil, err
			}
		case loginRefused:
			return nil, d.authError(ctx, r)
		}
		d.waited(ctx, forAuthentication, began) // a step that did not end the request was a challenge or its answer
	}
}

// next takes the endpoint's answer r, and returns false if that is not about the login.
func (d *loginRequest) next(ctx context.Context, r *response) (more bool) {
	if !isVisibilityCheck(ctx) { // the pull limit of an account that is never used would raise alerts
		d.observe(d.in, r)
	}
	d.shared.signalChange()
	d.tries++
	if d.sent.header != "" && r.StatusCode < 400 {
		d.e.learn(func(l *quirks) { l.login = d.sent.answer })
	}
	asked := parseChallenge(r.Header.Values("WWW-Authenticate"))
	renamed := d.q.repo != "" && asked.repo != "" && asked.repo != d.e.called(d.q.repo) && r.StatusCode == http.StatusUnauthorized
	if renamed {
		d.e.call(d.q.repo, asked.repo)
	}
	asked.repo = "" // it holds for this repository alone
	isNewChallenge := r.StatusCode == http.StatusUnauthorized && asked.scheme != open && (asked != d.sent.answer || renamed)
	mayHide := r.StatusCode == http.StatusNotFound || r.StatusCode == http.StatusForbidden // instead of asking for a login
	switch {
	case mayHide && d.state == loginAnonymous && !d.in.login.anonymous() && d.guessLogin(ctx, r):
	case d.refusesToken(r) && !renamed && d.shouldRenew(ctx, r):
		d.renew(r, isNewChallenge)
	case !isDenial(r.StatusCode):
		return false
	case d.hasSwitchedToBasic(ctx, r, asked):
		d.state = loginChallenged
		d.asked = asked
	default:
		d.follow(d.verdictOn(r, asked, isNewChallenge), asked)
	}
	return true
}

// follow sets the request's next step after a 401 or 403.
func (d *loginRequest) follow(v verdict, asked challenge) {
	d.verdict = v
	d.state = loginRefused
	if v == challenged {
		d.state = loginChallenged
		d.asked = asked
	}
	if d.sent.answer.scheme == bearer && asked.scheme == basic { // only the token was too old
		d.asked = d.sent.answer
	}
}

// maxLoginTries is how many requests may be refused for their login: without one, with a stored token, and with a new one.
const maxLoginTries = 3

// authorize makes the login that was asked for. r is the answer that did so; nil: an earlier one.
func (d *loginRequest) authorize(ctx context.Context, r *response) error {
	if r != nil {
		r.drop()
	}
	next, err := d.authorizationFor(ctx, d.e, d.in.login, d.asked, d.q, cmp.Or(d.sent.header, d.refused))
	switch {
	case err == nil:
		d.state, d.sent = loginAuthorized, next
		if next.header == "" {
			d.state = loginAnonymous
		}
		if r != nil { // a known scheme is replaced only by one that has worked
			d.e.learn(func(l *quirks) { l.login = cmp.Or(l.login, d.asked) })
		}
	case isVisibilityCheck(ctx):
	case r == nil && !(d.conf.CallerTTL > 0 && errors.Is(err, content.ErrDenied)): // which would say nothing of the endpoint
		d.e.learn(func(l *quirks) { l.login = challenge{} }) // what it said may no longer be true: the next request finds out
	}
	return err
}

// guessLogin makes the login that the endpoint wants at the base of its API, where every registry that has logins asks for
// one. It returns false if there is none. refusal is the response to the request without a login.
func (d *loginRequest) guessLogin(ctx context.Context, refusal *response) bool {
	refusal.buffer()
	r, err := d.doFollowingRedirects(ctx, d.e, query{method: http.MethodGet}, "")
	if err != nil {
		return false
	}
	r.drop()
	asked := parseChallenge(r.Header.Values("WWW-Authenticate"))
	if r.foreign || asked.scheme == open {
		asked = challenge{scheme: basic} // it lets everybody in, and may show more to who has a login
	}
	asked.repo = ""
	next, err := d.authorizationFor(ctx, d.e, d.in.login, asked, d.q, "")
	if err != nil || next.header == "" {
		return false
	}
	d.state = loginAuthorized
	d.sent = next
	return true
}

// authorizationFor makes the authorization that the challenge c asks for. refused is one that was not accepted.
func (c *registryClient) authorizationFor(ctx context.Context, e *endpoint, who credential, asked challenge, q query,
	refused Secret) (authorization, error) {
	switch {
	case asked.scheme == open, asked.scheme == basic && who.username == "":
		return authorization{}, nil
	case asked.scheme == basic:
		return authorization{header: who.basic(), answer: asked, fresh: true}, nil
	case who.bearer != "":
		return authorization{header: "Bearer " + who.bearer, answer: asked, fresh: true}, nil
	}
	t, fresh, err := c.token(ctx, e, tokenKey{c.name, c.realmToAsk(e, asked), asked.service, e.scope(q), who}, refused)
	return authorization{header: t, answer: asked, fresh: fresh}, err
}

// authError returns the error for a final 401 or 403. A refused repository is an answer. A refused login of ours is an
// outage.
func (d *loginRequest) authError(ctx context.Context, r *response) error {
	c, who := d.registryClient, d.in.login
	err := c.refusal(r)
	switch {
	case errors.Is(err, content.ErrLimited), final(err), errors.Is(err, content.ErrWithheld): // another login changes nothing
		return err
	case d.verdict == registryDown, who.anonymous() && c.shared.NoProxy: // a command gives advice of its own
		return err
	case who.anonymous() && c.conf.CallerTTL > 0:
		return explain(err, "it does not exist there, or needs credentials, and the request has none")
	case who.anonymous() && c.docker != nil:
		return explain(err, "it does not exist there, or needs credentials: the docker_config under upstreams.%s has none for %s", c.name, d.e.origin)
	case who.anonymous():
		return explain(err, "it does not exist there, or needs authentication (credentials under upstreams.%s)", c.name)
	case d.verdict == repositoryDenied:
		return err
	}
	rejection := c.checkAccount(ctx, d.e, who, d.sent.header)
	if faultOf(rejection).rejected && d.sent.answer.scheme == bearer {
		d.e.learn(func(l *quirks) { l.anonymousTokens = true })
	}
	return cmp.Or(rejection, err)
}

// explain adds advice to a refusal.
func explain(err error, format string, args ...any) error {
	f, ok := err.(*upstreamError)
	if !ok {
		return err
	}
	more := *f
	more.text += "; " + fmt.Sprintf(format, args...)
	return &more
}
