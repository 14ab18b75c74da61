package upstream

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// maxRedirects is how often one request may be redirected. Registries do so once, sometimes twice; this is the limit of Docker and containerd.
const maxRedirects = 9

// doFollowingRedirects makes the request q to e and follows redirects. The login is sent to e's own origin only, and no
// more after a redirect has left it: another server must not decide what is requested with our login. The target is not
// remembered, because signed URLs expire.
func (c *registryClient) doFollowingRedirects(ctx context.Context, e *endpoint, q query, pass Secret) (*response, error) {
	u := e.url(q.repo, q.tail, q.params)
	secrets := secretsIn(pass)
	if q.write != nil && q.write.to != nil {
		if u = q.write.to; originOf(u) != e.origin {
			pass = ""
		}
	}
	for redirects := range maxRedirects + 1 {
		r, err := c.askForFirstPart(ctx, e, q, u, secrets)
		if r == nil && err == nil {
			r, err = c.roundTrip(ctx, e, q, u, pass, secrets)
		}
		if err != nil {
			return nil, err
		}
		if asked := parseChallenge(r.Header.Values("WWW-Authenticate")); r.foreign && r.StatusCode == http.StatusUnauthorized && asked.scheme == bearer {
			if r, err = c.withAnonymousToken(ctx, e, q, u, asked, r); err != nil {
				return nil, err
			}
		}
		if err := checkReferrersRedirect(u, r, redirects > 0); err != nil {
			r.drop()
			return nil, err
		}
		if !isRedirect(r.StatusCode) {
			return r, nil
		}
		next, err := c.redirect(u, r)
		r.drop()
		if err != nil {
			return nil, err
		}
		if originOf(next) != e.origin {
			pass = ""
		}
		u = next
	}
	return nil, refused(content.ErrUnavailable, "%s redirects more than %d times", e.origin, maxRedirects)
}

// checkReferrersRedirect returns errNoIndex if r, the response from u, shows that a registry sends referrers lookups to its website, as GHCR
// and GitLab do. A denial by an object store, in contrast, must not be taken for a missing API, or a signed image would count as unsigned.
func checkReferrersRedirect(u *url.URL, r *response, wasRedirected bool) error {
	if !strings.HasPrefix(r.asked.tail, "referrers/") {
		return nil
	}
	switch isAtStorage := r.foreign && !repositoryInPath.MatchString(u.Path); {
	case r.StatusCode == http.StatusSeeOther:
		if next, err := locationOf(u, r); err == nil && originOf(next) != originOf(u) {
			return errNoIndex
		}
	case wasRedirected && r.StatusCode == http.StatusOK && r.isWebPage():
		return errNoIndex
	case isAtStorage && isDenial(r.StatusCode) && !r.isWebPage():
		return r.narrowIfExtra(broken("%s answered %d", r.host, r.StatusCode))
	}
	return nil
}

// withAnonymousToken repeats a request at another registry, which e has redirected to, with that registry's anonymous token. r is
// its answer without one.
func (c *registryClient) withAnonymousToken(ctx context.Context, e *endpoint, q query, u *url.URL, asked challenge, r *response) (*response, error) {
	if inPath := repositoryInPath.FindStringSubmatch(u.Path); asked.repo == "" && inPath != nil {
		asked.repo = inPath[1]
	}
	if asked.repo == "" {
		return r, nil
	}
	r.buffer()
	there := c.newEndpoint(&url.URL{Scheme: u.Scheme, Host: u.Host}, Pace{})
	there.smallSlots = e.smallSlots
	key := tokenKey{c.name, asked.realm, asked.service, "repository:" + asked.repo + ":pull", credential{}}
	renewal := renewalKey{scope: r.host + " " + key.scope}
	for rejected := Secret(""); ; {
		pass, isFresh, err := c.token(ctx, there, key, rejected)
		if errors.Is(err, content.ErrBarred) { // the message says what to configure
			r.drop()
			return nil, err
		}
		if err != nil {
			return r, nil // its refusal says more
		}
		r.drop()
		if r, err = c.roundTrip(ctx, e, q, u, pass, secretsIn(pass)); err != nil {
			return nil, err
		}
		if rejected != "" {
			e.renewals.end(renewal, r)
			return r, nil
		}
		if isFresh || !mayRefuseToken(r) || !e.renewals.begin(ctx, renewal, pass) {
			return r, nil
		}
		rejected = pass
	}
}

var repositoryInPath = regexp.MustCompile(`/v2/([a-z0-9][a-z0-9._/-]*)/(?:manifests|blobs|tags|referrers)/[^/]+$`)

func isRedirect(status int) bool {
	return slices.Contains([]int{http.StatusMovedPermanently, http.StatusFound, http.StatusSeeOther,
		http.StatusTemporaryRedirect, http.StatusPermanentRedirect}, status)
}

// locationOf returns the target of r, the answer from u.
func locationOf(u *url.URL, r *response) (*url.URL, error) {
	ref, err := url.Parse(r.Header.Get("Location"))
	if err != nil || r.Header.Get("Location") == "" {
		return nil, refused(content.ErrUnavailable, "%s redirects without a location", r.host)
	}
	next, err := webURL(u.ResolveReference(ref).String())
	if err != nil {
		return nil, refused(content.ErrUnavailable, "%s redirects to an invalid URL: %v", r.host, err)
	}
	next.Fragment = ""
	next.RawFragment = ""
	return next, nil
}

// redirect returns the target of r, the answer from u, unless that would give up TLS.
func (c *registryClient) redirect(u *url.URL, r *response) (*url.URL, error) {
	next, err := locationOf(u, r)
	if err != nil {
		return nil, err
	}
	to := originOf(next)
	if u.Scheme == "https" && to.scheme != "https" && !c.guard.written.has(to.host, to.port) {
		return nil, refused(content.ErrBarred,
			"%s redirects to plain http at %s; to allow it, add %q to redirect_hosts under upstreams.%s",
			r.host, r.clean(to.String()), r.clean(to.host), c.name)
	}
	return next, nil
}
