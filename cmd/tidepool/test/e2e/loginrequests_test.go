package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// loginRequests sends requests to a server as clients do.
type loginRequests struct {
	t  *testing.T
	at string // the server's URL
}

// do sends a request and returns the answer's status, its body and its challenge. login is the value of Authorization. A form
// is sent by POST.
func (c loginRequests) do(path, login, form string) (status int, body, challenge string) {
	c.t.Helper()
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, c.at+path, nil)
	if form != "" {
		r, err = http.NewRequestWithContext(c.t.Context(), http.MethodPost, c.at+path, strings.NewReader(form))
	}
	must(c.t, err)
	if login != "" {
		r.Header.Set("Authorization", login)
	}
	if form != "" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	res, err := http.DefaultClient.Do(r)
	must(c.t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	must(c.t, err)
	return res.StatusCode, string(b), res.Header.Get("Www-Authenticate")
}

func basic(user, password string) string {
	r := http.Request{Header: http.Header{}}
	r.SetBasicAuth(user, password)
	return r.Header.Get("Authorization")
}

// newLoginRequests starts a server with the user ann and the token ci. Both may pull docker.io/team/app, and everybody
// docker.io/library/app.
func newLoginRequests(t *testing.T) (c loginRequests, secret string) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts a server: left out under -short")
	}
	registry := origintest.New()
	for _, repo := range []string{"library/app", "team/app"} {
		registry.PutImage(repo, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}}})
	}
	s := &loginServer{t: t, dir: t.TempDir()}
	var err error
	s.bin, err = program()
	must(t, err)
	s.setPassword(ann, annPassword)
	secret = s.createToken("ci", "--may", "pull", "--on", "docker.io/team/*")
	pool := serve(t, "--config", mustWrite(t, filepath.Join(s.dir, "config.yaml"), fmt.Sprintf("upstreams: {docker.io: {endpoints: [%q]}}\naccess:\n  htpasswd: %s\n"+
		"  tokens: %s\n  rules: [{who: anyone, may: [pull], on: 'docker.io/library/*'}, {who: 'user:%s', may: [pull]}]\n",
		origintest.Serve(t, registry).URL, s.users(), s.tokens(), ann)))
	return loginRequests{t, "http://" + pool.addr}, secret
}

const pullLibrary, pullTeam = "repository:library/app:pull", "repository:team/app:pull"

// form is the body of a request for a token by POST.
func form(user, password string, scopes ...string) string {
	return url.Values{"grant_type": {"password"}, "service": {"tidepool"}, "client_id": {"x"}, "username": {user}, "password": {password}, "scope": scopes}.Encode()
}

// TestTokenRequests sends the requests by which each client asks for a token, and uses the tokens.
func TestTokenRequests(t *testing.T) {
	t.Parallel()
	c, secret := newLoginRequests(t)
	for name, r := range map[string]struct {
		query, login, form string
		library, team      int // the status of pulls with the token; 0: there is none
	}{
		"docker login":           {"account=ann&client_id=docker&offline_token=true", basic(ann, annPassword), "", 200, 200},
		"docker pull":            {"account=ann&scope=" + pullLibrary + "&scope=" + pullTeam, basic(ann, annPassword), "", 200, 200},
		"docker pull, no login":  {"scope=" + pullTeam, "", "", 200, 401},
		"docker push":            {"scope=repository:team/app:push,pull", basic(ann, annPassword), "", 200, 200},
		"skopeo delete":          {"scope=repository:team/app:*", basic(ann, annPassword), "", 200, 200},
		"a saved refresh token":  {"", "", "grant_type=refresh_token&refresh_token=x&scope=" + pullTeam, 0, 0},
		"helm login":             {"", "", form(ann, annPassword), 200, 200},
		"containerd":             {"", "", form(ann, annPassword, pullLibrary+" "+pullTeam), 200, 200},
		"containerd, no login":   {"", "", form("", "", pullTeam), 200, 401},
		"several fields":         {"", "", form(ann, annPassword, pullLibrary, pullTeam), 200, 200},
		"a program":              {"", basic("any", secret), "", 200, 200},
		"a program, by POST":     {"", "", form("any", secret, pullTeam), 200, 200},
		"a wrong password":       {"", basic(ann, "wrong"), "", 0, 0},
		"wrong password by POST": {"", "", form(ann, "wrong", pullLibrary), 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := loginRequests{t, c.at}
			status, body, _ := c.do("/v2/token?service=tidepool&"+r.query, r.login, r.form)
			if r.library == 0 {
				if status != http.StatusUnauthorized {
					t.Errorf("%d %s, want 401", status, body)
				}
				return
			}
			c.use(tokenIn(t, body), r.library, r.team)
		})
	}
}

// tokenIn returns the token in an answer, which must have all that clients read.
func tokenIn(t *testing.T, body string) string {
	t.Helper()
	var answer struct {
		Token        string
		AccessToken  string  `json:"access_token"`  // containerd reads this
		RefreshToken *string `json:"refresh_token"` // docker would throw the password away
		ExpiresIn    int     `json:"expires_in"`
		IssuedAt     string  `json:"issued_at"`
	}
	mustJSON(t, body, &answer)
	if answer.Token == "" || answer.AccessToken != answer.Token || answer.RefreshToken != nil || answer.ExpiresIn < 60 || answer.IssuedAt == "" {
		t.Fatalf("the answer is %s", body)
	}
	return answer.Token
}

// use pulls with a token.
func (c loginRequests) use(token string, library, team int) {
	c.t.Helper()
	for path, want := range map[string]int{"/v2/": http.StatusOK, "/v2/library/app/manifests/1": library, "/v2/team/app/manifests/1": team} {
		status, body, challenge := c.do(path, "Bearer "+token, "")
		if status != want {
			c.t.Errorf("%s: %d, want %d; %s", path, status, want, body)
		}
		if status == http.StatusUnauthorized && (!strings.Contains(challenge, `scope="`+pullTeam+`",error="insufficient_scope"`)) {
			c.t.Errorf("%s: the challenge is %s", path, challenge)
		}
	}
}

// TestTokensOutliveServers uses a token after a restart, at another member of the cluster, and with a new secret of the
// cluster: docker does not log in again in the middle of an upload.
func TestTokensOutliveServers(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("starts servers: left out under -short")
	}
	s := &loginServer{t: t, dir: t.TempDir()}
	var err error
	s.bin, err = program()
	must(t, err)
	s.setPassword(ann, annPassword)
	c := gather(t, 2, "http://127.0.0.1:1", "--htpasswd", s.users())
	at := func(i int) loginRequests { return loginRequests{t, "http://" + c.members[i].addr} }
	issue := func(i int) string {
		_, body, _ := at(i).do("/v2/token", basic(ann, annPassword), "")
		return tokenIn(t, body)
	}
	valid := func(when, token string) {
		t.Helper()
		for i := range c.members {
			if status, body, _ := at(i).do("/v2/", "Bearer "+token, ""); status != http.StatusOK {
				t.Errorf("%s, at member %d: %d %s", when, i, status, body)
			}
		}
	}
	first := issue(0)
	valid("at once", first)
	mustWrite(t, c.secret, "a new secret of this test, of more than 16 bytes\n"+read(t, c.secret))
	valid("with a new secret before the old one", first)
	valid("signed by the new secret", issue(1))
	c.members[0].stop(t)
	c.members[0].restart()
	valid("after a restart", first)
}

// TestManyLoginsAtOnce has many machines of one address log in with the same right password at once, as after a restart.
func TestManyLoginsAtOnce(t *testing.T) {
	t.Parallel()
	c, _ := newLoginRequests(t)
	var machines sync.WaitGroup
	var refused atomic.Int32
	for range 100 {
		machines.Go(func() {
			if status, body, _ := c.do("/v2/token?scope="+pullTeam, basic(ann, annPassword), ""); status != http.StatusOK && refused.Add(1) == 1 {
				t.Errorf("%d %s", status, body)
			}
		})
	}
	machines.Wait()
	if n := refused.Load(); n > 0 {
		t.Errorf("%d of 100 were refused", n)
	}
}
