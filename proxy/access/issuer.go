package access

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Issuer is a trusted issuer of tokens (OpenID Connect), as a Kubernetes cluster is for its service accounts.
type Issuer struct {
	Issuer   string // value of "iss" in its tokens
	Audience string // required value of "aud"

	// At most one of the two is set. KeysFile is a JWKS (RFC 7517), or public keys or certificates in PEM. It is
	// read again when it changes. KeysURL is a JWKS that is fetched when it is first needed; "": the issuer's own
	// description says where it is.
	KeysFile, KeysURL string
	CAFile            string // authorities for KeysURL in addition to the system's (PEM)
	TokenFile         string // token for requests to KeysURL; read for each request

	GroupsClaim string // claim that names the client's groups for rules; "": none
}

// issuer is an Issuer with its parser and its keys.
type issuer struct {
	Issuer
	name   string
	parser *jwt.Parser
	keys   func(ctx context.Context, kid string) ([]key, error)
}

const (
	// leeway is the accepted clock difference.
	leeway = 30 * time.Second
	// accountPrefix is the start of a service account's subject.
	accountPrefix = "system:serviceaccount:"
)

// methods are the signature methods that Kubernetes uses. HMAC is not accepted, because a public key could then serve
// as the secret.
var methods = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512"}

// keySource returns only the settings that decide which keys the issuer has.
func (i Issuer) keySource() Issuer {
	i.Audience, i.GroupsClaim = "", ""
	return i
}

// newIssuer takes over the keys of previous, which may be nil, if they come from the same source.
func newIssuer(name string, i Issuer, previous *issuer, log *zap.Logger) *issuer {
	one := &issuer{Issuer: i, name: name, parser: jwt.NewParser(jwt.WithValidMethods(methods), jwt.WithIssuer(i.Issuer),
		jwt.WithAudience(i.Audience), jwt.WithLeeway(leeway), jwt.WithExpirationRequired())}
	switch {
	case previous != nil && previous.keySource() == i.keySource():
		one.keys = previous.keys
	case i.KeysFile != "":
		one.keys = keysOfFile(i.KeysFile, log)
	default:
		one.keys = newJWKSClient(name, i, log).find
	}
	return one
}

// issuerOf returns the issuer in the token without verifying it, or "" if the text is not a token.
func issuerOf(token string) string {
	if strings.Count(token, ".") != 2 {
		return ""
	}
	var c jwt.RegisteredClaims
	if _, _, err := jwt.NewParser().ParseUnverified(token, &c); err != nil {
		return ""
	}
	return c.Issuer
}

// issuersOf returns the configured issuers that a token names. It does not verify the token.
func (c *Callers) issuersOf(token string) (all []*issuer) {
	if !c.hasIssuers() {
		return nil
	}
	iss := issuerOf(token)
	for _, i := range c.issuers {
		if iss != "" && iss == i.Issuer.Issuer {
			all = append(all, i)
		}
	}
	return all
}

// hasIssuers reports whether tokens of any issuer are accepted.
func (c *Callers) hasIssuers() bool { return c != nil && len(c.issuers) > 0 }

// issuerNamed returns an issuer by its configured name; nil: there is none.
func (c *Callers) issuerNamed(name string) *issuer {
	if c != nil {
		for _, i := range c.issuers {
			if i.name == name {
				return i
			}
		}
	}
	return nil
}

// verify returns the claims of a valid token, and its issuer. If several issuers have the same "iss", it is the one whose
// key signed the token.
func (c *Callers) verify(ctx context.Context, token string) (claims jwt.MapClaims, by *issuer, err error) {
	for _, i := range c.issuersOf(token) {
		one, why := i.verify(ctx, token)
		if why == nil {
			return one, i, nil
		}
		if err == nil || errors.Is(err, content.ErrDenied) { // an issuer that cannot be reached may be the right one
			err = why
		}
	}
	if err == nil {
		err = denied("the Authorization is not a token of an issuer under access.issuers: send a token of one of these, " +
			"or a username and a password (Basic)")
	}
	return nil, nil, err
}

// verify returns the claims of a valid token.
func (i *issuer) verify(ctx context.Context, token string) (jwt.MapClaims, error) {
	claims := jwt.MapClaims{}
	_, err := i.parser.ParseWithClaims(token, claims, func(t *jwt.Token) (any, error) {
		kid, _ := t.Header["kid"].(string) // other header fields are ignored
		return i.candidates(ctx, kid, t.Method.Alg())
	})
	switch {
	case err == nil:
		return claims, nil
	case errors.Is(err, context.Canceled):
		return nil, err
	case errors.Is(err, content.ErrUnavailable), errors.Is(err, context.DeadlineExceeded): // logged already
		return nil, unavailable{fmt.Errorf("the token cannot be verified, because the keys of its issuer (access.issuers.%s) cannot be fetched: "+
			"try again in a moment; tidepool's log has the reason", i.name)}
	case errors.Is(err, jwt.ErrTokenExpired):
		return nil, denied("the token has expired: send a new one; if it is kept in a file, renew it there in time")
	case errors.Is(err, jwt.ErrTokenInvalidAudience):
		return nil, denied("the token is for another audience: request one for " + i.Audience)
	}
	return nil, denied("the token is not valid: " + strings.ReplaceAll(err.Error(), "\n", ", "))
}

// accountOf returns the service account of a token as NAMESPACE:NAME, or "" for another subject, such as a CI job. No rule maps that to
// credentials, so its client is anonymous at the upstream.
func accountOf(claims jwt.MapClaims) string {
	subject, _ := claims["sub"].(string)
	account, ok := strings.CutPrefix(subject, accountPrefix)
	if !ok || !accountName.MatchString(account) {
		return ""
	}
	return account
}

// candidates returns the keys that may have signed a token.
func (i *issuer) candidates(ctx context.Context, kid, method string) (jwt.VerificationKeySet, error) {
	var set jwt.VerificationKeySet
	keys, err := i.keys(ctx, kid)
	for _, k := range keys {
		if k.fits(kid) && (k.method == "" || k.method == method) {
			set.Keys = append(set.Keys, k.public)
		}
	}
	if err == nil && len(set.Keys) == 0 {
		err = errors.New("it is signed by a key that its issuer does not list")
	}
	return set, err
}

// deniedError is a message for the client. It is a content.ErrDenied.
type deniedError string

func denied(sentence string) error { return deniedError(sentence) }

func (e deniedError) Error() string        { return string(e) }
func (e deniedError) Is(target error) bool { return target == content.ErrDenied }
