package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// identityProvider starts an OpenID Connect provider, and returns its URL and the file of its CA certificate. Its login page has a link for
// each user, and no TLS, so that the browser need not trust the CA.
func identityProvider(t *testing.T, groups map[string]string) (issuer, caFile string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	must(t, err)
	mux := http.NewServeMux()
	secure, plain := httptest.NewTLSServer(mux), httptest.NewServer(mux)
	t.Cleanup(secure.Close)
	t.Cleanup(plain.Close)
	serveJSON := func(pattern string, doc func(*http.Request) map[string]any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(doc(r))
		})
	}
	serveJSON("/.well-known/openid-configuration", func(*http.Request) map[string]any {
		return map[string]any{"issuer": secure.URL, "authorization_endpoint": plain.URL + "/login", "token_endpoint": secure.URL + "/token",
			"jwks_uri": secure.URL + "/keys", "id_token_signing_alg_values_supported": []string{"RS256"}}
	})
	serveJSON("/keys", func(*http.Request) map[string]any {
		return map[string]any{"keys": []map[string]string{
			{"kty": "RSA", "kid": "1", "alg": "RS256", "use": "sig", "e": "AQAB", "n": base64.RawURLEncoding.EncodeToString(key.N.Bytes())}}}
	})
	mux.HandleFunc("/login", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		for user := range groups {
			back := r.FormValue("redirect_uri") + "?" + url.Values{"code": {user}, "state": {r.FormValue("state")}}.Encode()
			_, _ = w.Write([]byte(`<a href="` + back + `">Sign in as ` + user + "</a> "))
		}
	})
	serveJSON("/token", func(r *http.Request) map[string]any {
		user := r.FormValue("code")
		token := jwt.NewWithClaims(jwt.SigningMethodRS256, jwt.MapClaims{"iss": secure.URL, "aud": "tidepool", "sub": user, "email": user + "@example.com",
			"email_verified": true, "groups": []string{groups[user]}, "iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix()})
		token.Header["kid"] = "1"
		signed, _ := token.SignedString(key) // without it the login fails
		return map[string]any{"access_token": "unused", "token_type": "Bearer", "expires_in": 3600, "id_token": signed}
	})
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	return secure.URL, mustWrite(t, filepath.Join(t.TempDir(), "ca.pem"), string(ca))
}

// TestSingleSignOn follows the recipe in docs/web-ui.md with the real oauth2-proxy. Only addresses, secrets and TLS differ from it.
func TestSingleSignOn(t *testing.T) {
	testenv.NeedsLong(t)
	t.Parallel()
	needs(t, "oauth2-proxy")
	manual, err := os.ReadFile("../../../../docs/web-ui.md")
	must(t, err)
	dir := t.TempDir()
	issuer, ca := identityProvider(t, map[string]string{"ann": "platform", "bob": "developers"})
	block := func(language string) string {
		return strings.ReplaceAll(string(regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(manual)[1]), "https://login.example.com",
			issuer)
	}
	registry := origintest.New()
	registry.PutImage("library/app", "1", origintest.Spec{})
	conf := strings.Replace(block("yaml"), "groups_claim: groups", "groups_claim: groups\n      ca_file: "+ca, 1)
	pool := serve(t, "--upstream", "docker.io="+origintest.Serve(t, registry).URL, "--config", mustWrite(t, filepath.Join(dir, "config.yaml"), conf))
	pool.await(t, "the image is served", pool.pullsApp)

	front := address(t)
	proxy := start(t, nil, "oauth2-proxy", "--config", mustWrite(t, filepath.Join(dir, "proxy.cfg"), block("toml")), "--http-address", front,
		"--upstream", "http://"+pool.admin+"/", "--redirect-url", "http://"+front+"/oauth2/callback", "--cookie-secure=false", "--provider-ca-file", ca,
		"--client-secret-file", mustWrite(t, filepath.Join(dir, "secret"), "a secret"), "--cookie-secret", strings.Repeat("x", 32))
	proxy.await(t, "oauth2-proxy answers", func() bool { return answers("http://" + front + "/ping") })

	b := tab{t, browser(t)}
	b.open("http://" + front + "/")
	b.press("Sign in as bob")
	b.sees("header", "bob@sso")
	b.goTo("#/images", "docker.io/library/app")
	b.goTo("#/upstreams", "requires the admin permission") // although the proxy connects from 127.0.0.1, which has it

	b.open("http://" + front + "/oauth2/sign_out")
	b.press("Sign in as ann")
	b.sees("header", "ann@sso", "Healthy")
	b.goTo("#/image/docker.io/library/app:1")
	b.confirm("Recall", "a test", "is recalled")
	b.goTo("#/recalled", "a test", "ann@sso")
	pool.says(t, "status", func(string) bool { return true }) // commands on the host still work
}
