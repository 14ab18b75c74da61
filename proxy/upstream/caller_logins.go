package upstream

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A registry may be asked with each client's own login, or none (Config.CallerTTL). The login comes with the request and
// is not stored; only recently refused logins are remembered.

// identify returns the login for q at e, with its grant.
func (c *registryClient) identify(ctx context.Context, e *endpoint, q query) (*grant, error) {
	if isVisibilityCheck(ctx) || q.anonymous {
		return c.grantFor(ctx, e, q, credential{})
	}
	if c.conf.CallerTTL == 0 {
		return c.pickLogin(ctx, e, q)
	}
	var who credential
	if l, caller := content.LoginOf(ctx), content.CallerOf(ctx); l != (content.Login{}) && caller != "" && !c.hidesCallersFrom(e) {
		who = credential{caller: caller, username: l.Username, password: Secret(l.Password)}
	}
	p, err := c.grantFor(ctx, e, q, who)
	if err != nil && !errors.Is(err, content.ErrLimited) {
		err = refused(content.ErrDenied, "%s: the credential %v", e.origin, err)
	}
	return p, err
}

// hidesCallersFrom reports whether e is a mirror that must not see the logins that clients have for the registry.
func (c *registryClient) hidesCallersFrom(e *endpoint) bool {
	return !Credential{Endpoint: c.conf.CallerEndpoint}.fits(e.origin)
}

// CheckLogin asks a registry whether it accepts credentials. With Config.CallerTTL they are those in ctx (content.WithLogin), and the error
// for a rejection is content.ErrDenied. Otherwise they are the configured ones, and Stats reports a rejection.
func (r *Registries) CheckLogin(ctx context.Context, registry string) error {
	one := r.configured[registry]
	if one == nil || one.conf.CallerTTL == 0 && len(one.conf.Credentials) == 0 && one.docker == nil {
		return nil
	}
	if err := one.offlineError(); err != nil {
		return err
	}
	endpoints, _ := order(one.endpoints)
	endpoints = slices.DeleteFunc(slices.Clone(endpoints), one.hidesCallersFrom)
	if len(endpoints) == 0 {
		return fmt.Errorf("%s is unavailable: %w", registry, content.ErrUnavailable)
	}
	race := one.newSideRace(endpoints, func(ctx context.Context, e *endpoint) (struct{}, error) { return struct{}{}, one.checkLogin(ctx, e) })
	race.isFinal = func(_ *endpoint, err error) bool { return errors.Is(err, content.ErrDenied) }
	_, err := race.run(waitingSince(ctx, time.Now()))
	return err
}

// checkLogin asks for the base of e's API, which every account may read.
func (c *registryClient) checkLogin(ctx context.Context, e *endpoint) error {
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	q := query{method: http.MethodGet}
	if c.conf.CallerTTL == 0 {
		q.repo = "library/alpine" // some token servers deny every request without a scope, which would suspend good credentials
	}
	// A caller's pulls may work although this check fails, so its rejection is remembered under a key of its own.
	login := content.LoginOf(ctx)
	checked := credential{caller: content.CallerOf(ctx) + " at /v2/", username: login.Username, password: Secret(login.Password)}
	if err := c.logins.suspended(checked); err != nil {
		return refused(content.ErrDenied, "%s: the credential %v", e.origin, err)
	}
	r, err := c.send(ctx, e, q)
	if err != nil {
		if c.conf.CallerTTL > 0 && !checked.anonymous() && errors.Is(err, content.ErrDenied) {
			c.logins.suspend(e, checked)
		}
		return err
	}
	defer r.drop()
	if r.StatusCode != http.StatusOK {
		return c.refusal(r)
	}
	return nil
}
