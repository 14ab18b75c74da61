package upstream

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Docker Hub rejects even HEAD requests once an address has no anonymous pulls left, but its tokens still say what they allow. Where
// tokens are opaque, the list of tags does.
func TestTokenDecidesAccessUnderAPullRateLimit(t *testing.T) {
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/token":
			_, repo, _ := strings.Cut(strings.TrimSuffix(r.FormValue("scope"), ":pull"), ":")
			access := []map[string]any{}
			if repo == "team/public" {
				access = append(access, map[string]any{"type": "repository", "name": repo, "actions": []string{"pull"}})
			}
			token, _ := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"access": access}).SignedString([]byte("key"))
			if repo == "team/opaque" || repo == "team/listed" {
				token = "opaque"
			}
			_ = json.NewEncoder(w).Encode(map[string]string{"token": token})
		case r.Header.Get("Authorization") == "":
			w.Header().Set("Www-Authenticate", fmt.Sprintf(`Bearer realm="http://%s/token",service="hub"`, r.Host))
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/v2/team/listed/tags/list":
			_, _ = fmt.Fprint(w, `{"tags": ["1"]}`)
		default:
			w.Header().Set("Ratelimit-Limit", "100;w=21600")
			w.Header().Set("Ratelimit-Remaining", "0;w=21600")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer hub.Close()
	for repo, want := range map[string]bool{"team/public": true, "team/private": false, "team/opaque": false, "team/listed": true} {
		registries, err := New([]Config{{Name: "docker.io", Endpoints: []string{hub.URL}}}, Options{Hold: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer registries.Close()
		ref := content.Ref{Registry: "docker.io", Repo: repo, Kind: content.KindManifest, Tag: "1"}
		q := &content.Inquiry{Host: "127.0.0.1", PublicOnly: true}
		err = registries.CheckAccess(content.WithInquiry(t.Context(), q), ref)
		if isAllowed := !q.Findings().AllowedAt.IsZero(); isAllowed != want || errors.Is(err, content.ErrDenied) != (repo == "team/private") {
			t.Errorf("%s: got %v and %v, want it allowed: %t", repo, q.Findings(), err, want)
		}
	}
}
