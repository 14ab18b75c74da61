package scenario

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/golang-jwt/jwt/v5"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestUnchangedIssuerKeepsItsKeysInAReload(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	var isDown atomic.Bool
	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if isDown.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: &key.PublicKey}}})
	}))
	defer issuer.Close()
	o := origintest.New()
	o.PutImage(repo, "1", origintest.Spec{})
	w := fill(t, plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}, file: `access:
  issuers: {ci: {issuer: "https://ci.test", audience: first, keys_url: "` + issuer.URL + `/keys"}}
  rules: [{who: "issuer:ci?sub=job", may: pull}]`})
	pull := func(audience string, status int) {
		t.Helper()
		claims := jwt.MapClaims{"iss": "https://ci.test", "aud": audience, "sub": "job", "exp": time.Now().Add(time.Hour).Unix()}
		token, err := jwt.NewWithClaims(jwt.SigningMethodES256, claims).SignedString(key)
		check(t, err)
		w.do(http.MethodGet, manifestPath("1"), "Authorization", "Bearer "+token).is(t, status)
	}
	pull("first", http.StatusOK)
	isDown.Store(true)
	w.reconfigure("audience: first", "audience: second")
	pull("second", http.StatusOK)
	pull("first", http.StatusUnauthorized)
	w.reconfigure("/keys", "/other-keys")
	pull("second", http.StatusBadGateway)
}
