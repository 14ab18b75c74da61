package scenario

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// rulesFile configures logins and rules. DIR is the directory of the accounts.
const rulesFile = `access:
  htpasswd: DIR/users
  groups: DIR/groups
  tokens: DIR/tokens
  rules:
    - {who: "user:eve", deny: [pull, push, delete, admin]}
    - {who: ["group:dev", "token:ci"], may: pull, on: ["docker.io/team/*", corp.test/app]}
    - {who: "group:ops", may: [pull, admin]}
    - {who: anyone, may: pull, on: "docker.io/library/*"}
aliases: [{from: "old.test/**", to: "docker.io/**"}]
upstreams:
  all: {type: virtual, of: [docker.io, corp.test]}
`

// ruled is a server with rules, and two registries.
type ruled struct {
	*pool
	registry, corp *origintest.Origin
	img            *origintest.Image
	secret         string // of the token ci, which allows to pull corp.test/tools/**
}

func newRuled(t *testing.T, change ...func(*plan)) *ruled {
	t.Helper()
	w := &ruled{registry: origintest.New(), corp: origintest.New()}
	for _, name := range []string{"library/app", "team/app", "team/deep/app"} {
		w.img = w.registry.PutImage(name, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 1000, Form: origintest.Raw}}})
	}
	for _, name := range []string{"app", "tools/app", "other/app"} {
		w.corp.PutImage(name, "latest", origintest.Spec{Layers: []origintest.Layer{{Size: 1000, Form: origintest.Raw}}})
	}
	n := new(origintest.Net)
	origintest.ServeIn(t, n, "hub.test:80", w.registry)
	origintest.ServeIn(t, n, "corp.test:80", w.corp)
	dir := t.TempDir()
	w.accounts(t, dir)
	p := plan{net: n, file: strings.ReplaceAll(rulesFile, "DIR", dir),
		registries: map[string]string{"docker.io": "http://hub.test", "corp.test": "http://corp.test"}}
	for _, c := range change {
		c(&p)
	}
	w.pool = fill(t, p)
	return w
}

// accounts writes the files of users, groups and tokens.
func (w *ruled) accounts(t *testing.T, dir string) {
	t.Helper()
	users := htpasswd(t, "ann", "bob", "eve", "guest")
	tokens, secret, err := accounts.AddToken(nil, accounts.Token{Name: "ci", May: []string{"pull"}, On: []string{"corp.test/tools/**"}})
	if err != nil {
		t.Fatal(err)
	}
	w.secret = secret
	for name, text := range map[string][]byte{"users": users, "groups": []byte("dev: ann eve\nops: bob\n"), "tokens": tokens} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// clients returns the headers of each client, in the order of the table below.
func (w *ruled) clients(t *testing.T) [][]string {
	t.Helper()
	session := func(headers ...string) []string {
		var doc struct{ Token string }
		if a := w.get("/v2/token?service=tidepool", headers...); json.Unmarshal(a.body, &doc) != nil || doc.Token == "" {
			t.Fatalf("no token: %v %s", a, a.body)
		}
		return []string{"Authorization", "Bearer " + doc.Token}
	}
	basic := func(name, password string) []string {
		return []string{"Authorization", "Basic " + base64.StdEncoding.EncodeToString([]byte(name+":"+password))}
	}
	return [][]string{nil, session(), basic("ann", "guess"), as("guest"), as("ann"), session(as("ann")...), as("bob"), as("eve"),
		basic("any", w.secret), {"Authorization", "Bearer " + w.secret}}
}

// TestRules checks who gets what, for ten clients and all ways to name a repository.
func TestRules(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "table", func(t *testing.T) {
		w := newRuled(t)
		clients := w.clients(t)
		digest := w.img.Top.Digest.String()
		for _, c := range []struct{ method, path, want string }{
			//                                                     none session wrong guest ann ann's bob eve ci ci
			{"GET", "/v2/", "                                       401 200 401 200 200 200 200 200 200 200"},
			{"GET", "/v2/library/app/manifests/latest", "           200 200 401 200 200 200 200 403 200 200"},
			{"HEAD", "/v2/docker.io/library/app/manifests/latest", "200 200 401 200 200 200 200 403 200 200"},
			{"GET", "/v2/app/tags/list?ns=docker.io", "             200 200 401 200 200 200 200 403 200 200"},
			{"GET", "/v2/team/app/manifests/latest", "              401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/team/app/manifests/" + digest, "           401 401 401 403 200 200 200 403 200 200"},
			{"HEAD", "/v2/team/app/blobs/" + w.img.Blobs[0].Digest.String(), "401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/docker.io/team/app/tags/list", "           401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/team/app/referrers/" + digest, "           401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/docker.io/v2/team/app/manifests/latest", "    401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/old.test/team/app/manifests/latest", "     401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/all/team/app/manifests/latest", "          401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/team/deep/app/manifests/latest", "         401 401 401 403 403 403 200 403 403 403"},
			{"GET", "/v2/corp.test/app/manifests/latest", "         401 401 401 403 200 200 200 403 200 200"},
			{"GET", "/v2/corp.test/tools/app/manifests/latest", "   401 401 401 403 403 403 200 403 200 200"},
			{"GET", "/v2/corp.test/other/app/manifests/latest", "   401 401 401 403 403 403 200 403 403 403"},
			{"GET", "/v2/team/app/manifests/absent", "              401 401 401 403 404 404 404 403 404 404"},
			{"GET", "/v2/corp.test/nothing/manifests/latest", "     401 401 401 403 403 403 404 403 403 403"},
			{"GET", "admin /api/v1/pins", "                         401 401 401 403 403 403 200 403 403 403"},
			{"GET", "admin /api/v1/status", "                       401 401 401 403 403 403 200 403 403 403"},
			{"GET", "admin /metrics", "                             200 200 200 200 200 200 200 200 200 200"},
			{"GET", "admin /readyz", "                              200 200 200 200 200 200 200 200 200 200"},
		} {
			path := strings.Replace(c.path, "admin ", "http://"+w.AdminAddr.String(), 1)
			for i, want := range strings.Fields(c.want) {
				if a := w.do(c.method, path, clients[i]...); strconv.Itoa(a.status) != want {
					t.Errorf("client %d: %s %s: %v, want %s; %.300s", i, c.method, c.path, a, want, a.body)
				}
			}
		}
	})
}

// TestRefusalsRevealNothing asks for a repository in random spellings, without a login. None is served, and the answer is
// the same as for a repository that does not exist.
func TestRefusalsRevealNothing(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	bubble(t, "spellings", func(t *testing.T) {
		w := newRuled(t)
		w.get("/v2/team/app/manifests/latest", as("ann")...).is(t, 200) // now it is stored
		r := rand.New(rand.NewPCG(1, 2))
		pick := func(all ...string) string { return all[r.IntN(len(all))] }
		tails := []string{"manifests/latest", "manifests/" + w.img.Top.Digest.String(), "blobs/" + w.img.Blobs[0].Digest.String(),
			"tags/list", "referrers/" + w.img.Top.Digest.String(), "blobs/uploads/"}
		refusedByRules := 0
		for range 3000 {
			method := pick("GET", "GET", "HEAD", "POST", "PUT", "DELETE")
			format := pick("/v2/", "/v2/", "/docker.io/v2/", "/V2/", "//v2/", "/v2//", "/v2/./", "/v2/library/../", "/v2/%%2e%%2e/v2/", "/all/v2/", "/v2/_catalog/../") +
				pick("", "", "docker.io/", "DOCKER.IO/", "index.docker.io/", "registry-1.docker.io/", "old.test/", "all/", "library/", "library/..%%2f", "docker.io//") +
				pick("team/%s", "team/%s", "team/%s/", "Team/%s", "team%%2f%s", "team//%s", "./team/%s", "team/%s/../%[1]s", "team/./%s", "library/../team/%s") + "/" +
				strings.ReplaceAll(tails[r.IntN(len(tails))], "%", "%%") +
				pick("", "", "?ns=docker.io", "?ns=all", "?ns=old.test", "?ns=DOCKER.IO", "?ns=", "?mount="+w.img.Blobs[0].Digest.String()+"&from=team/%[1]s", "?n=1", "/", "%%00")
			headers := []string{}
			if host := pick("", "", "docker.io", "team", "hub.test"); host != "" {
				headers = []string{"Host", host}
			}
			there := w.do(method, fmt.Sprintf(format, "app"), headers...)
			absent := w.do(method, fmt.Sprintf(format, "axx"), headers...)
			same := strings.ReplaceAll(string(there.body), "app", "axx") == strings.ReplaceAll(string(absent.body), "app", "axx")
			if there.status < 300 || there.status != absent.status || !same {
				t.Fatalf("%s %s: %v %.200s\nand for a repository that does not exist: %v %.200s", method, format, there, there.body, absent, absent.body)
			}
			if there.status == http.StatusUnauthorized {
				refusedByRules++
			}
		}
		if refusedByRules < 40 {
			t.Errorf("%d of the requests came to the rules: the spellings are too odd", refusedByRules)
		}
	})
}

// TestChangedAccounts checks that a changed file counts within seconds: a removed user, a new password, a revoked token.
func TestChangedAccounts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "changes", func(t *testing.T) {
		w := newRuled(t)
		clients := w.clients(t)
		ann, annSession, ci := clients[4], clients[5], clients[8]
		const path = "/v2/team/app/manifests/latest"
		for _, c := range [][]string{ann, annSession, ci} {
			w.get(path, c...).is(t, http.StatusOK)
		}
		dir := filepath.Dir(w.host.Config.Access.Htpasswd)
		change := func(name string, by func([]byte) ([]byte, error)) {
			t.Helper()
			if err := accounts.Change(filepath.Join(dir, name), by); err != nil {
				t.Fatal(err)
			}
			_ = system.Sleep(t.Context(), 2*time.Second) // the server looks once a second
		}
		change("users", func(b []byte) ([]byte, error) { return accounts.SetUser(b, "ann", "another") })
		w.get(path, ann...).refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
		a := w.get(path, annSession...)
		a.refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
		if !strings.Contains(a.header.Get("Www-Authenticate"), `error="invalid_token"`) {
			t.Errorf("the challenge is %q: containerd would go on with the old token", a.header.Get("Www-Authenticate"))
		}
		change("tokens", func(b []byte) ([]byte, error) { b, _, err := accounts.RemoveToken(b, "ci"); return b, err })
		w.get(path, ci...).refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
		change("users", func([]byte) ([]byte, error) { return []byte("bob\x00"), nil }) // no text, so the last content counts
		w.get(path, as("bob")...).is(t, http.StatusOK)
		change("users", func([]byte) ([]byte, error) { return []byte("ann:plain text\n"), nil })
		w.get(path, as("bob")...).refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
	})
}
