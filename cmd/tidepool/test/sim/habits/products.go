package habits

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Some habits show only over a sequence of requests, such as a denial followed by a pull. These models of whole products have them. Their
// Origin must require tokens.

var repositoryPath = regexp.MustCompile(`^/v2/(.+)/(manifests|blobs|tags|referrers)/`)

// repositoryOf returns the repository of a request, or "".
func repositoryOf(req *http.Request) string {
	if parts := repositoryPath.FindStringSubmatch(req.URL.Path); parts != nil {
		return parts[1]
	}
	return ""
}

// withToken replaces a request's password, if it has one, by a token for its repository, because both products take either there.
func withToken(o *origintest.Origin, req *http.Request) *http.Request {
	if strings.HasPrefix(req.Header.Get("Authorization"), "Bearer ") {
		return req
	}
	ask := req.Clone(req.Context())
	ask.Method = http.MethodGet
	ask.URL = &url.URL{Path: "/token", RawQuery: "scope=repository:" + repositoryOf(req) + ":pull"}
	res := httptest.NewRecorder()
	o.ServeHTTP(res, ask)
	var doc struct{ Token string }
	_ = json.Unmarshal(res.Body.Bytes(), &doc) // a refusal gives an invalid token
	req = req.Clone(req.Context())
	req.Header.Set("Authorization", "Bearer "+doc.Token)
	return req
}

// changingChallenge replaces the challenge of a 401 by what change returns, or removes it if that is "".
func changingChallenge(w http.ResponseWriter, change func(challenge string) string) http.ResponseWriter {
	return &changingWriter{w, func(status *int) {
		if *status != http.StatusUnauthorized {
			return
		}
		challenge := change(w.Header().Get("WWW-Authenticate"))
		w.Header().Del("WWW-Authenticate")
		if challenge != "" {
			w.Header().Set("WWW-Authenticate", challenge)
		}
	}}
}

// Gitea responds like Gitea 1.25. The step interop runs the same sequences against the real one.
type Gitea struct{ *origintest.Origin }

func (g Gitea) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.URL.Path == "/token" || req.Header.Get("Authorization") == "" {
		g.Origin.ServeHTTP(w, req)
		return
	}
	if repositoryOf(req) != "" { // the base of the API rejects even the right password
		req = withToken(g.Origin, req)
	}
	g.Origin.ServeHTTP(changingChallenge(w, func(challenge string) string {
		return unless(!strings.Contains(challenge, "insufficient_scope"), `Basic realm="Gitea Package API"`)
	}), req)
}

// Harbor responds as Harbor 2.15.2 was recorded to.
type Harbor struct {
	*origintest.Origin

	IsDatabaseDown atomic.Bool
	IsLocked       atomic.Bool  // somebody has just mistyped the password, so the right one fails too
	FailedLogins   atomic.Int64 // requests with a wrong password, which count toward a lockout
}

// MissingProject is the project that a Harbor does not have.
const MissingProject = "nowhere"

func (h *Harbor) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	repo := repositoryOf(req)
	project, _, hasProject := strings.Cut(repo, "/")
	switch {
	case req.URL.Path == "/token":
		h.issueToken(w, req)
	case repo != "" && !hasProject:
		harborError(w, http.StatusBadRequest, "BAD_REQUEST", "invalid repository name: "+repo)
	case req.Header.Get("Authorization") == "":
		h.Origin.ServeHTTP(w, req)
	case repo != "" && h.IsDatabaseDown.Load():
		w.Header().Set("WWW-Authenticate", "")
		harborError(w, http.StatusUnauthorized, "UNAUTHORIZED", "failed to connect to `host=postgresql user=postgres database=registry`")
	case project == MissingProject:
		w.Header().Set("WWW-Authenticate", "")
		harborError(w, http.StatusUnauthorized, "UNAUTHORIZED", "project "+project+" not found: project "+project+" not found")
	default:
		h.serveAuthorized(w, req)
	}
}

func (h *Harbor) serveAuthorized(w http.ResponseWriter, req *http.Request) {
	const challenge = `Basic realm="harbor"`
	if _, _, isBasic := req.BasicAuth(); isBasic {
		req = withToken(h.Origin, h.authenticated(req))
	}
	claims, _, _ := strings.Cut(strings.TrimPrefix(req.Header.Get("Authorization"), "Bearer "), ".")
	plain, _ := base64.RawURLEncoding.DecodeString(claims) // an invalid token has no user
	if repositoryOf(req) == "" && !strings.Contains(string(plain), `"user"`) {
		w.Header().Set("WWW-Authenticate", challenge)
		harborError(w, http.StatusUnauthorized, "UNAUTHORIZED", "unauthorized")
		return
	}
	h.Origin.ServeHTTP(changingChallenge(w, func(string) string { return challenge }), req)
}

// issueToken gives a client that it cannot authenticate an anonymous token, unless it asks for no scope.
func (h *Harbor) issueToken(w http.ResponseWriter, req *http.Request) {
	req = h.authenticated(req)
	if req.Header.Get("Authorization") == "" && !req.URL.Query().Has("scope") {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	h.Origin.ServeHTTP(w, req)
}

// authenticated returns a request without its password, if that is wrong or cannot be checked.
func (h *Harbor) authenticated(req *http.Request) *http.Request {
	req = req.Clone(req.Context())
	_, _, isBasic := req.BasicAuth()
	isWrong := isBasic && withToken(h.Origin, req).Header.Get("Authorization") == "Bearer "
	if isWrong {
		h.FailedLogins.Add(1)
	}
	if isWrong || h.IsDatabaseDown.Load() || h.IsLocked.Load() {
		req.Header.Del("Authorization")
	}
	return req
}

func harborError(w http.ResponseWriter, status int, code, message string) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"errors":[{"code":%q,"message":%q}]}`+"\n", code, message)
}

// Pull is one request of a sequence, for a repository's tag 1.
type Pull struct {
	Repo   string
	Status int // that a client of tidepool must get
}

// DenialBetweenPulls is for an account that may read the projects priv and open, but not secret. Only open is public.
var DenialBetweenPulls = []Pull{
	{"priv/app", http.StatusOK}, {"secret/app", http.StatusForbidden}, {"priv/other", http.StatusOK}, {"secret/other", http.StatusForbidden},
	{"open/app", http.StatusOK}, {"secret/app", http.StatusForbidden}, {"priv/third", http.StatusOK},
}
