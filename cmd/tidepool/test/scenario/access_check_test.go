package scenario

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/proxy/access"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// randomRules returns up to five access rules in YAML. They need not be valid together.
func randomRules(r *rand.Rand) string {
	pick := func(all ...string) string { return all[r.IntN(len(all))] }
	var rules []string
	for range 1 + r.IntN(5) {
		who := pick("anyone", "anyone", "user:ann", "user:*", "group:dev", "token:*", "token:ci", "token:plain")
		actions := pick("pull", "push", "delete", "pull, push", "pull, push, delete", "admin", "pull, push, admin")
		on := pick("", "", `, on: "**"`, `, on: "apps.corp/**"`, `, on: "apps.corp/payroll/**"`, `, on: "docker.io/library/*"`)
		rules = append(rules, fmt.Sprintf("{who: %q, %s: [%s]%s}", who, pick("may", "deny"), actions, on))
	}
	return "[" + strings.Join(rules, ", ") + "]"
}

// TestAccessCheckAgreesWithServer reloads a server with random rules, and compares each of its decisions with tidepool access check.
func TestAccessCheckAgreesWithServer(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "seeds", func(t *testing.T) {
		clients := map[string][]string{"anyone": nil, "ann": as("ann"), "bob": as("bob")}
		var tokens []byte
		for _, token := range []accounts.Token{
			{Name: "plain"}, {Name: "ci", May: []string{"pull", "push"}, On: []string{"apps.corp/**"}},
			{Name: "backup", May: []string{"admin", "pull", "push"}},
		} {
			var secret string
			var err error
			if tokens, secret, err = accounts.AddToken(tokens, token); err != nil {
				t.Fatal(err)
			}
			clients["token:"+token.Name] = []string{"Authorization", "Bearer " + secret}
		}
		base := "any_upstream: true\nupstreams: {apps.corp: {type: hosted}}\naliases: [{from: 'old.test/**', to: 'apps.corp/**'}]\n" +
			fmt.Sprintf("access:\n  htpasswd: %s\n  groups: %s\n  tokens: %s\n", write(t, string(htpasswd(t, "ann", "bob"))), write(t, "dev: bob\n"),
				write(t, string(tokens)))
		w := inBubble(t, origintest.New(), plan{file: base})
		outcomes := map[bool]int{}
		for seed := range uint64(12) {
			r := rand.New(rand.NewPCG(seed, 0))
			for isValid := false; !isValid; {
				w.plan.file = base + "  rules: " + randomRules(r)
				_, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(w.plan.file + "\ndata: " + w.plan.dir)})
				isValid = err == nil
			}
			cfg := w.configuration()
			if _, err := w.Reload(cfg); err != nil {
				t.Fatal(err)
			}
			compare := func(action access.Action, image, method, path string) {
				for who, headers := range clients {
					checked, err := guard.CheckAccess(cfg, nil, who, action, image)
					a := w.do(method, path, headers...)
					if err != nil || a.err != nil {
						t.Fatalf("seed %d: %s %s %s: %v, %v", seed, who, action, image, err, a)
					}
					isAllowed := a.status != http.StatusUnauthorized && a.status != http.StatusForbidden
					outcomes[isAllowed]++
					namesRule := a.status != http.StatusForbidden || strings.Contains(string(a.body), checked.Rule)
					if isAllowed != checked.Allowed || !namesRule {
						t.Fatalf("seed %d: %s %s %s: access check says %+v, but the server %v\n%s", seed, who, action, image, checked, a, w.plan.file)
					}
				}
			}
			compare(access.Admin, "", http.MethodGet, "http://"+w.AdminAddr.String()+"/api/v1/pins")
			compare(access.Pull, "alpine", http.MethodGet, "/v2/alpine/manifests/1")
			for _, image := range []string{"apps.corp/shop", "apps.corp/payroll/db", "old.test/payroll/db", "apps.corp:443/payroll/db"} {
				compare(access.Pull, image, http.MethodGet, "/v2/"+image+"/manifests/1")
				compare(access.Push, image, http.MethodPut, "/v2/"+image+"/manifests/1")
				compare(access.Delete, image, http.MethodDelete, "/v2/"+image+"/manifests/1")
			}
		}
		if outcomes[true] < 100 || outcomes[false] < 100 {
			t.Errorf("%d requests were allowed and %d denied, want at least 100 of each", outcomes[true], outcomes[false])
		}
	})
}
