package upstream

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
)

// grant allows one request with a login: the login is not suspended, and if the request counts as a pull, the quota has reserved one.
type grant struct {
	login          credential
	ticket         *quota.Ticket
	mayHaveCounted bool // see quota.Ticket.Release
}

// grantFor returns the grant for making q at e with a login. The caller must release it.
func (c *registryClient) grantFor(ctx context.Context, e *endpoint, q query, login credential) (*grant, error) {
	defer c.waited(ctx, forLimit, time.Now())
	if err := c.logins.suspended(login); err != nil {
		return nil, err
	}
	if !q.counted() {
		return &grant{login: login, ticket: e.quota.Track(login.account())}, nil
	}
	requester := content.RequesterOf(ctx)
	ticket, err := e.quota.Reserve(quota.Pull{
		Account: login.account(), Label: login.called(), Repo: q.repo, Client: spenderOf(ctx),

		IsOptional:   content.SpareOf(ctx) || isBackground(ctx) || requester.Crawls, // members tell each other only the urgency
		IsRoutine:    requester == content.Requester{},
		IsInspection: requester.Purpose == content.ToInspect,
		IsUnmetered:  e.knows().tidepool || c.logins.wasRejected(login),
	})
	if limit, isLimit := errors.AsType[*content.LimitedError](err); isLimit {
		refusal := c.notSent(limit)
		refusal.mayBeExempt = e.quota.MayBeExempt(login.account(), q.repo)
		return nil, refusal
	}
	if err != nil {
		return nil, &upstreamError{kind: content.ErrNotHeld, unasked: true, text: err.Error()}
	}
	return &grant{login: login, ticket: ticket}, nil
}

func (g *grant) release() { g.ticket.Release(g.mayHaveCounted) }

// observe passes what a response says about the pull rate limit to the quota.
func (c *registryClient) observe(g *grant, r *response) {
	r.who = g.login
	g.mayHaveCounted = r.StatusCode >= http.StatusInternalServerError
	if r.foreign || r.StatusCode == http.StatusUnauthorized { // Neither is about the account.
		return
	}
	isServed := r.asked.isForManifest() && r.StatusCode == http.StatusOK
	if isServed && !g.login.anonymous() && len(c.conf.Credentials) > 0 {
		r.at.quota.Forget("") // The anonymous limit matters only while the credentials are rejected.
	}
	if central := centralLimitOf(r.Header); central != nil {
		g.ticket.ObserveCentral(*central, r.isPull() && hasCostCentralCache(r))
		return
	}
	g.ticket.Observe(quota.Response{
		Status: r.StatusCode, Repo: r.asked.repo, IsManifest: r.asked.isForManifest(), IsPull: r.isPull(), Reading: pullLimitOf(r.Header),
	})
}

// account returns the account that pulls with l are counted for; "" is an anonymous one.
func (l credential) account() string {
	switch {
	case l.anonymous():
		return ""
	case l.caller != "":
		return quota.CallerPrefix + string(l.caller)
	case l.username == "":
		return "(a token)"
	}
	return clean(l.username)
}

// called returns the account as it is shown to its owner.
func (l credential) called() string {
	if l.caller != "" {
		return clean(l.username)
	}
	return l.account()
}
