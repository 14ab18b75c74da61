package upstream

import (
	"context"
	"net/http"
	"regexp"
)

// verdict is what a registry's 401 or 403 proves. The status alone proves little: registries send 401 to ask for credentials, to deny a
// repository, to reject an account, and to report that they are down.
//
// A token server's 401 needs no verdict. The token specification reserves it for the account, and has a token without access issued for a
// denied repository (tokenRefusal).
type verdict uint8

const (
	challenged       verdict = iota // nothing yet: the request is repeated with what the challenge asks for
	repositoryDenied                // the account and the endpoint's scheme of authentication are not affected
	accountInDoubt                  // the base of the API decides between the repository and the account: see checkAccount
	registryDown                    // an outage, like a 503
)

// verdictOn judges the 401 or 403 r, whose challenge is asked. isNew says that the request has not answered that challenge yet.
func (d *loginRequest) verdictOn(r *response, asked challenge, isNew bool) verdict {
	who := d.in.login
	is401 := r.StatusCode == http.StatusUnauthorized
	canAnswer := asked.scheme == bearer || asked.scheme == basic && who.username != ""
	mayRetry := is401 && canAnswer && d.tries <= maxLoginTries
	hasIssuedToken := d.sent.answer.scheme == bearer && who.bearer == ""
	isTokenOld := !d.sent.fresh && !d.refusesToken(r) // or else the rules of token_renewal.go have decided against a new one

	// Gitea and Harbor deny a token with a Basic challenge, which is no offer: sending the password would gain nothing.
	isTokenDenied := hasIssuedToken && asked.scheme == basic
	switch {
	case r.isOutageAs401():
		return registryDown
	case mayRetry && (isTokenOld || isNew && !isTokenDenied):
		return challenged
	case who.anonymous(), d.sent.header == "":
		return repositoryDenied
	case isTokenDenied && d.sent.fresh && who.caller == "":
		return accountInDoubt // Harbor issues an anonymous token for a wrong password. A caller gets what Harbor would give it directly.
	case hasIssuedToken, who.caller != "" && !is401:
		return repositoryDenied
	}
	return accountInDoubt
}

// hasSwitchedToBasic reports whether a Basic challenge to a new token is a real offer, because the endpoint has stopped using tokens. Gitea and
// Harbor, for which it is a denial, still ask an anonymous client for a token.
func (d *loginRequest) hasSwitchedToBasic(ctx context.Context, r *response, asked challenge) bool {
	isNewTokenDenied := d.sent.answer.scheme == bearer && d.sent.fresh && r.StatusCode == http.StatusUnauthorized
	if !isNewTokenDenied || asked.scheme != basic || d.in.login.username == "" {
		return false
	}
	r.buffer()
	base, err := d.doFollowingRedirects(ctx, d.e, query{method: http.MethodGet}, "")
	if err != nil {
		return false
	}
	defer base.drop()
	return !base.foreign && parseChallenge(base.Header.Values("WWW-Authenticate")).scheme == basic
}

// harborDenial matches the reasons for which a working Harbor sends an empty challenge. Versions without the referrers API give the second.
var harborDenial = regexp.MustCompile(`project \S+ not found|un-recognized request`)

// isOutageAs401 reports whether r is how Harbor responds while its database is down: with a challenge that is present but empty. The
// response to a HEAD request has no reason, so a GET request follows it (doubtful).
func (r *response) isOutageAs401() bool {
	challenges := r.Header.Values("WWW-Authenticate")
	isEmpty := len(challenges) == 1 && challenges[0] == ""
	if r.StatusCode != http.StatusUnauthorized || r.foreign || !isEmpty {
		return false
	}
	_, text := r.refusalReason()
	return !harborDenial.MatchString(text)
}

// checkAccount sends an authorization to the base of the API, which every account may read. It suspends the credentials if that is denied
// too, and returns nil if it is not.
func (c *registryClient) checkAccount(ctx context.Context, e *endpoint, who credential, header Secret) error {
	ctx, cancel := c.withDocumentTimeout(ctx, e)
	defer cancel()
	r, err := c.doFollowingRedirects(ctx, e, query{method: http.MethodGet}, header)
	switch {
	case err != nil:
		return err
	case r.StatusCode == http.StatusTooManyRequests, r.isOutageAs401():
		return c.refusal(r)
	case isDenial(r.StatusCode):
		return c.suspend(e, who, c.refusal(r))
	}
	r.drop()
	c.logins.accept(e, who)
	return nil
}
