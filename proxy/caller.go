package proxy

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	_ "crypto/sha256" // registers crypto.SHA256
	"encoding/binary"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Some upstreams get the client's own login (Upstream.Callers). It is sent only to that upstream and is never stored.
// Callers are remembered by a keyed hash of the login.

// callerKind says how the caller of such an upstream is identified.
type callerKind uint8

const (
	sharedCredentials callerKind = iota // the upstream gets tidepool's credentials
	anonymous                           // no login
	known                               // the client's own login
	mapped                              // a login that a certificate or token maps to
)

// callerKey is the key of the callers' hashes. It is random for each process, so nothing on the disk may name a caller by its hash.
var callerKey = sync.OnceValue(func() (key [32]byte) {
	rand.Read(key[:]) // never fails
	return key
})

// callerOf returns the ID of a login at a registry. An empty login stands for all anonymous clients.
func callerOf(registry string, l content.Login) content.Caller {
	key := callerKey()
	// The lengths keep any input from being equal to another, or a prefix of it. That makes a plain keyed hash as safe as an HMAC,
	// which would cost each request ten allocations.
	input := append(make([]byte, 0, 256), key[:]...)
	for _, s := range []string{registry, l.Username, l.Password} {
		input = append(binary.BigEndian.AppendUint64(input, uint64(len(s))), s...)
	}
	sum := sha256.Sum256(input)
	return content.Caller(hex.AppendEncode(input[:0], sum[:]))
}

// identify adds the caller to ctx if the upstream gets the client's own login. It is not part of serve, whose stack
// frame lives as long as a client reads its response.
//
//go:noinline
func (h *Handler) identify(ctx context.Context, a *response) (context.Context, error) {
	a.caller = sharedCredentials
	registry := a.parsed.ref.Registry
	if !h.Names.Upstreams[registry].Callers {
		return ctx, nil
	}
	l, kind, err := h.login(a, registry)
	if err != nil {
		return ctx, err
	}
	a.caller = kind
	a.mapper = h.LoginMapper
	sentNothing := kind == anonymous && len(a.r.Header["Authorization"]) == 0
	isSite := a.clientKind().has(chained) // it would take the 401 for a denial, and withdraw its own copies
	a.awaitsChallenge = sentNothing && !isSite
	a.challengeIfDown = a.awaitsChallenge && h.Names.Upstreams[registry].CallersIfDown
	req := content.RequestOf(ctx, a.parsed.ref)
	req.Caller = callerOf(registry, l)
	req.Login = l
	return req.Context(ctx), nil
}

// loginOf returns the login in the request. Only Basic is accepted: a token for another service must not be passed on,
// and tidepool issues none.
func loginOf(r *http.Request) (content.Login, error) {
	switch all := r.Header["Authorization"]; {
	case len(all) == 0:
		return content.Login{}, nil
	case len(all) > 1:
		return content.Login{}, refuse(paramInvalid, "there are two Authorization headers: send one")
	}
	user, password, ok := r.BasicAuth()
	switch {
	case !ok:
		return content.Login{}, wantLogin("this Authorization cannot be passed to an upstream: " +
			"send a username and a password or token (Basic), as after a login to this host")
	case user == "" && password != "":
		return content.Login{}, wantLogin("the credentials have no username")
	}
	return content.Login{Username: user, Password: password}, nil // podman without a login sends an empty one
}

var unauthorized = errorKind{http.StatusUnauthorized, "UNAUTHORIZED", refused}

// wantLogin returns a 401 response. Basic is the only scheme that needs no token service.
func wantLogin(message string) *httpError {
	return refuse(unauthorized, "%s", message).with("Www-Authenticate", `Basic realm="tidepool"`)
}

// challengePing responds with 401 to GET /v2/ if a login is wanted. podman, skopeo, CRI-O and docker decide by this
// response whether to send their login, and ignore later challenges. Without a login, docker stops after a 401, while
// the others go on as anonymous. So docker is challenged only if its upstream wants logins.
func (h *Handler) challengePing(ctx context.Context, a *response) error {
	registries := h.pingRegistries(a)
	switch {
	case len(registries) == 0:
		return nil
	case len(a.r.Header["Authorization"]) > 0:
		return h.checkLogin(ctx, a, registries)
	case h.LoginMapper != nil && slices.ContainsFunc(registries, func(registry string) bool {
		l, _, err := h.LoginMapper.Login(a.r, registry)
		return err == nil && l != (content.Login{})
	}):
		return nil // it need not send one
	}
	return wantLogin("this instance forwards each client's own credentials to an upstream: log in to this host " +
		"with your account there, or pull public images anonymously")
}

// checkLogin tests the login of `docker login` and similar commands, which take any response but a refusal for success.
// It can do so only if the login can be for one upstream only.
func (h *Handler) checkLogin(ctx context.Context, a *response, registries []string) error {
	if len(registries) > 1 || h.CheckLogin == nil {
		return nil
	}
	registry := registries[0]
	l, kind, err := h.login(a, registry)
	if err == errOwnToken {
		return err
	}
	if err != nil || kind != known {
		return nil // other clients are refused when they request content
	}
	err = h.CheckLogin(content.WithLogin(content.WithCaller(ctx, callerOf(registry, l)), l), registry)
	if errors.Is(err, content.ErrDenied) {
		a.caller = kind
		return wantLogin(registry + " rejects these credentials: check the username and the password")
	}
	return nil // a registry that cannot be reached now may accept it later
}

// pingRegistries returns the upstreams that a request for /v2/ may mean, and that get clients' own logins.
func (h *Handler) pingRegistries(a *response) (all []string) {
	one, _ := h.Names.configured(h.pingUpstream(a))
	for name, u := range h.Names.Upstreams {
		if u.Callers && (one == "" || name == one) {
			all = append(all, name)
		}
	}
	return all
}

// pingUpstream returns the upstream that a request for /v2/ means; "": it may be any.
func (h *Handler) pingUpstream(a *response) string {
	switch {
	case a.parsed.ns.given:
		return strings.ToLower(a.parsed.ns.text)
	case a.parsed.byHost == "" && a.parsed.outer == "" && a.clientKind().library == mobyLibrary:
		return h.Names.Default
	}
	return cmp.Or(a.parsed.byHost, a.parsed.outer)
}

// callerError changes r, the response for err, for an upstream that gets the client's own login. The upstream's own
// message is only logged: it depends on how the registry was asked, and so would reveal what is stored here.
func (a *response) callerError(r *httpError, err error) *httpError {
	ref, registry := a.parsed.ref.String(), a.parsed.ref.Registry
	switch {
	case a.goesOn:
		r.message = ref + ": " + registry + " denies access to it"
	case errors.Is(err, content.ErrWithheld), a.isBlockedLookup(err): // the caller may read the repository, and the message has the registry's reason
	case errors.Is(err, content.ErrDenied) && a.caller == anonymous:
		r = wantLogin(sentence(ref+": "+registry+" requires credentials for this, and the request has none",
			a.loginAdvice()))
		r.cached = "tidepool; fwd=uri-miss; detail=denied"
	case errors.Is(err, content.ErrDenied) && a.caller == mapped:
		r.message = sentence(ref+": "+registry+" denies it to the credentials configured for this client",
			"check the name, and upstreams."+registry+".callers in tidepool's configuration")
	case errors.Is(err, content.ErrDenied):
		r.message = sentence(ref+": "+registry+" denies it to these credentials",
			"check the name, and the credentials that were sent to this host")
	case errors.Is(err, content.ErrNotFound):
		r.message = ref + ": " + registry + " does not have it, or hides it from these credentials"
	case a.awaitsChallenge && isOutageOfPull(a.parsed.ref, err) && errors.Is(err, content.ErrLimited):
		r = r.asChallenge(ref+": "+registry+" is rate limited for anonymous clients"+describeLimit(err), "send credentials, or try again later")
	case a.challengeIfDown && isOutageOfPull(a.parsed.ref, err):
		r = r.asChallenge(ref+": "+registry+" is unavailable, and this is not cached for anonymous clients",
			"send credentials that have pulled it before, or try again later")
	case errors.Is(err, content.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		r.message = sentence(ref+": "+registry+" is unavailable, so these credentials cannot be checked",
			"even cached content is not served without that check: try again later")
	}
	return r
}

// asChallenge turns r into the 401 after which containerd sends its pull secret. Every name gets one, so that it reveals nothing.
func (r *httpError) asChallenge(message, advice string) *httpError {
	challenge := wantLogin(sentence(message, advice))
	challenge.cached = r.cached
	return challenge
}

// describeLimit says in parentheses which limit err is about, without the upstream's own message.
func describeLimit(err error) string {
	limit, ok := errors.AsType[*content.LimitedError](err)
	if !ok || limit.Of == "" {
		return ""
	}
	summary := content.LimitedError{Registry: limit.Registry, Of: limit.Of, Until: limit.Until}
	return " (" + summary.Error() + ")"
}

// isOutageOfPull reports whether credentials could overcome err, by a saved permission or a rate limit of their own.
func isOutageOfPull(ref content.Ref, err error) bool {
	return content.IsUnreachable(err) && (ref.Kind == content.KindManifest || ref.Kind == content.KindBlob)
}

// loginAdvice says how this client can send a login, and what tidepool accepts in place of one.
func (a *response) loginAdvice() string {
	how := a.ownLogin()
	if a.mapper == nil {
		return how
	}
	if others := a.mapper.Advice(a.r, a.parsed.ref.Registry, a.clientKind().name); others != "" {
		return others + "; or " + how
	}
	return how
}

// ownLogin says how this client can send its own login.
func (a *response) ownLogin() string {
	host, registry := short(a.r.Host), a.parsed.ref.Registry
	if tunnelOf(a.r) != nil {
		return "log in to " + host + " itself: tidepool is the client's proxy and receives those credentials"
	}
	switch a.clientKind().library {
	case mobyLibrary:
		return "docker login " + host + " with the account at " + registry + "; docker sends it only to a host name " +
			"that maps to this upstream (hosts: in tidepool's configuration), or if it is the default upstream"
	case containerdLibrary, buildKitLibrary:
		scheme := "http"
		if a.r.TLS != nil {
			scheme = "https"
		}
		return "give the pod a pull secret for " + registry + ", or use ctr --user, or give containerd the account as a header, " +
			`[host."` + scheme + `://` + host + `".header] Authorization = "Basic ..." in hosts.toml`
	case containersImageLibrary:
		return "podman login " + host + " with the account at " + registry + "; --creds works only if the image's name begins with " + host
	}
	return "log in to " + host + " with the account at " + registry
}
