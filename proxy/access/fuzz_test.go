package access

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"
)

// fuzzKey returns the same key in each process, and its public one as a file.
func fuzzKey(f *testing.F) (*ecdsa.PrivateKey, []byte) {
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), bytes.Repeat([]byte{7}, 32))
	if err != nil {
		f.Fatal(err)
	}
	der, _ := x509.MarshalPKIXPublicKey(key.Public())
	return key, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

// FuzzKeys checks that a file of an issuer's keys gives some that can be used, or an error.
func FuzzKeys(f *testing.F) {
	key, file := fuzzKey(f)
	point, _ := key.PublicKey.Bytes()
	b64 := base64.RawURLEncoding.EncodeToString
	f.Add(file)
	f.Add(fmt.Appendf(nil, `{"keys":[{"kty":"EC","crv":"P-256","kid":"a","use":"sig","x":%q,"y":%q}]}`, b64(point[1:33]), b64(point[33:])))
	f.Add(fmt.Appendf(nil, `{"keys":[{"kty":"RSA","alg":"RS256","n":%q,"e":"AQAB"},{"kty":"oct","k":"AA"},null]}`, b64(bytes.Repeat([]byte{255}, 256))))
	f.Fuzz(func(t *testing.T, text []byte) {
		keys, err := parseKeys(text)
		if (err == nil) != (len(keys) > 0) {
			t.Errorf("%d keys, %v", len(keys), err)
		}
		for _, k := range keys {
			if !usable(k.public) {
				t.Errorf("%+v cannot be used", k)
			}
		}
	})
}

// FuzzTokens checks that only what an issuer has signed for this server logs a client in, whatever claims it has.
func FuzzTokens(f *testing.F) {
	key, text := fuzzKey(f)
	file := filepath.Join(f.TempDir(), "keys")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		f.Fatal(err)
	}
	callers, err := New(Options{Issuers: map[string]Issuer{"ci": {Issuer: "https://ci.corp", Audience: "tidepool", KeysFile: file, GroupsClaim: "groups"}}})
	if err != nil {
		f.Fatal(err)
	}
	g, err := NewGuard(GuardOptions{Callers: callers, Keys: func() [][]byte { return [][]byte{text} },
		Rules: []Permission{{Who: []Who{"issuer:ci?ref=main", "group:a"}, May: []Action{Pull}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(`{"alg":"ES256"}`, `{"iss":"https://ci.corp","aud":["tidepool"],"exp":4000000000,"sub":"a","ref":"main","groups":["a",1]}`)
	f.Add(`{"alg":"none","kid":7}`, `{"iss":"https://ci.corp","aud":"tidepool","exp":4e9,"sub":"system:serviceaccount:a:b","groups":"a"}`)
	f.Add(`{"alg":"HS256"}`, `{"iss":["https://ci.corp"],"exp":"never"}`)
	f.Fuzz(func(t *testing.T, header, claims string) {
		b64 := base64.RawURLEncoding.EncodeToString
		signed := b64([]byte(header)) + "." + b64([]byte(claims))
		value, _ := jwt.SigningMethodES256.Sign(signed, key)
		logsIn := func(token string) bool {
			r := httptest.NewRequest(http.MethodGet, "/v2/", nil)
			r.Header.Set("Authorization", "Bearer "+token)
			id, err := g.Identify(r, true)
			g.Decide(id, Pull, "docker.io", id.String())
			return err == nil && !id.Anonymous()
		}
		var said map[string]any
		_ = json.NewDecoder(strings.NewReader(claims)).Decode(&said)
		if logsIn(signed+"."+b64(value)) && (said["iss"] != "https://ci.corp" || said["aud"] == nil || said["exp"] == nil) {
			t.Error("it counts without an issuer, an audience or an end")
		}
		if logsIn(signed+".") || logsIn(signed+"."+b64(make([]byte, 64))) || logsIn(claims) {
			t.Error("it counts without the issuer's signature")
		}
	})
}

func TestKeyWithAMalformedCertificateStillVerifies(t *testing.T) {
	n := base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, 256))
	keys, err := parseKeys([]byte(`{"keys": [3, {"kty": "RSA", "e": "AQAB", "n": "` + n + `", "x5t": "YQ==", "x5t#S256": "?", "x5c": ["-"]}]}`))
	if err != nil || len(keys) != 1 {
		t.Errorf("got %d keys and %v, want one", len(keys), err)
	}
}
