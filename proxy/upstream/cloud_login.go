package upstream

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Maker makes a login for the endpoint on a host. It may be called by several goroutines at once.
type Maker func(ctx context.Context, host string) (Made, error)

// Made is such a login, and how long it is valid.
type Made struct {
	Username string
	Password Secret
	Until    time.Time

	// Exchange says that Password is a token of the cloud, which the endpoint itself exchanges for a login (Azure's
	// container registries).
	Exchange bool
}

const (
	makeTime = 15 * time.Second // metadata servers answer at once, or are not there

	// A cloud that gave no login is not asked at each request. If a registry refuses a new login, another new one would
	// not help.
	makePause, remakePause = 10 * time.Second, time.Minute

	// shortestMade is how long a login is used at least, whatever the clocks say. Otherwise it would be made for each
	// request.
	shortestMade = 30 * time.Second
)

// loginKey identifies a login that is made: by a cloud, or by a credential helper.
type loginKey struct {
	registry string
	source   string
	at       origin
}

var errMadeRefused = errors.New("the issued credentials were rejected")

// made returns the login that make gets for e.
func (c *registryClient) made(ctx context.Context, source string, at origin, make merge.Renew[credential]) (credential, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, makeTime, refused(content.ErrUnavailable, "no credentials within %v", makeTime))
	defer cancel()
	always := func(credential) bool { return true }
	l, _, err := c.shared.logins.Get(ctx, loginKey{c.name, source, at}, always, func(ctx context.Context) (credential, time.Time, error) {
		ctx, cancel := context.WithTimeout(withMonitor(ctx, nil), makeTime) // the call outlives the fetch that began it
		defer cancel()
		asked := time.Now()
		l, until, err := make(ctx)
		if err != nil {
			c.shared.Log.Warn("cannot get credentials", zap.String("registry", c.name), zap.Error(err))
		}
		return l, system.Later(until, asked.Add(shortestMade)), err
	})
	return l, err
}

// makeLogin makes a login. Some clouds need the endpoint for it.
func (c *registryClient) makeLogin(ctx context.Context, login Credential, e *endpoint) (credential, time.Time, error) {
	if err := c.offlineError(); err != nil {
		return credential{}, time.Time{}, err
	}
	made, err := c.callMaker(ctx, login.Make, e.origin.host)
	switch {
	case err != nil && ctx.Err() != nil:
		return credential{}, time.Time{}, refused(content.ErrUnavailable, "no credentials within %v: %s", makeTime, cloudReason(err))
	case errors.As(err, new(net.Error)):
		return credential{}, time.Time{}, refused(content.ErrUnavailable, "%s", cloudReason(err))
	case err != nil: // of other people's making: it may say anything
		return credential{}, time.Time{}, errors.New(cloudReason(err))
	case made.Password == "":
		return credential{}, time.Time{}, errors.New("the cloud's credentials are empty")
	case made.Exchange:
		return c.exchange(ctx, e, made)
	}
	return credential{username: made.Username, password: made.Password}, made.Until, nil
}

// cloudReason is like clean, with room for the layers of context that a cloud's SDK puts before the cause.
func cloudReason(err error) string {
	return fmt.Sprintf("%.*s", 3*maxReason, content.OneLine(urlQuery.ReplaceAllLiteralString(err.Error(), "?"+masked)))
}

// callMaker stops waiting when the registries are closed. A cloud's SDK reads its key files without regard to ctx, and one that is stuck there
// must not block the shutdown. Until then it is waited for, so that no second call gets stuck beside it.
func (c *registryClient) callMaker(ctx context.Context, maker Maker, host string) (Made, error) {
	var made Made
	done := make(chan error, 1)
	go func() {
		var err error
		made, err = maker(ctx, host)
		done <- err
	}()
	select {
	case err := <-done:
		return made, err
	case <-c.shared.closing.Done():
		return Made{}, content.ErrClosed
	}
}

// errReplaced is the cause of an error for a login that worked before: it may have been replaced since.
var errReplaced = errors.New("the credentials worked before")

// exchangeLife is how long an exchanged token is used if it does not say; Azure's registries mean three hours.
const exchangeLife = time.Hour

// exchange has e exchange a cloud's token for an identity token of its own (Azure/acr, "AAD-OAuth": POST
// /oauth2/exchange). The cloud's token is sent to e only.
func (c *registryClient) exchange(ctx context.Context, e *endpoint, made Made) (credential, time.Time, error) {
	u := *e.base
	u.Path = "/oauth2/exchange"
	form := url.Values{"grant_type": {"access_token"}, "service": {e.origin.host}, "access_token": {string(made.Password)}}
	asked := time.Now()
	r, err := c.roundTrip(ctx, e, formQuery(form), &u, "", []Secret{made.Password})
	if err != nil {
		return credential{}, time.Time{}, err
	}
	if r.StatusCode != http.StatusOK {
		return credential{}, time.Time{}, c.refusal(r)
	}
	b, err := c.readAll(r, maxToken)
	if err != nil {
		return credential{}, time.Time{}, err
	}
	var doc struct {
		RefreshToken string `json:"refresh_token"`
	}
	if json.Unmarshal(b, &doc) != nil || doc.RefreshToken == "" {
		return credential{}, time.Time{}, errors.New(r.host + " returned no refresh token in exchange for the cloud's token")
	}
	return credential{identity: Secret(doc.RefreshToken)}, expiry(doc.RefreshToken, asked.Add(exchangeLife)), nil
}

// expiry returns when a JWT expires, or otherwise if it does not say.
func expiry(token string, otherwise time.Time) time.Time {
	var claims jwt.RegisteredClaims
	// An unknown method of the signature is an error, but the claims are there.
	_, _, _ = jwt.NewParser().ParseUnverified(token, &claims)
	if claims.ExpiresAt == nil {
		return otherwise
	}
	return claims.ExpiresAt.Time
}
