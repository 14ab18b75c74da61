package upstream_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// switchable is a registry that takes the password "good", at its token server or, once isBasic is set, directly.
type switchable struct {
	isBasic      atomic.Bool
	failedLogins atomic.Int32
}

func (s *switchable) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, password, _ := r.BasicAuth()
	challenge := `Bearer realm="http://` + r.Host + `/token"`
	isAllowed := strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ")
	if s.isBasic.Load() {
		challenge = `Basic realm="registry"`
		isAllowed = password == "good"
	}
	switch {
	case r.URL.Path == "/token" && password == "good":
		_, _ = io.WriteString(w, `{"token":"a-token"}`)
	case r.URL.Path == "/token":
		s.failedLogins.Add(1)
		w.WriteHeader(http.StatusUnauthorized)
	case isAllowed:
		_, _ = io.WriteString(w, "blob")
	default:
		w.Header().Set("WWW-Authenticate", challenge)
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func serveSwitchable(t *testing.T, conf upstream.Config) (*switchable, *upstream.Registries) {
	s := new(switchable)
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	conf.Endpoints = []string{server.URL}
	return s, registries(t, upstream.Options{}, conf)
}

func TestRegistryMaySwitchFromTokensToBasic(t *testing.T) {
	s, h := serveSwitchable(t, upstream.Config{Credentials: []upstream.Credential{{Username: "ann", Password: "good"}}})
	for _, isBasic := range []bool{false, true, true} {
		s.isBasic.Store(isBasic)
		if _, _, err := slurp(t.Context(), h, blobRef(origintest.Bytes([]byte("blob")).Digest()), content.Whole); err != nil {
			t.Errorf("with basic authentication: %t: %v, want the blob", isBasic, err)
		}
	}
}

func TestCallersWrongPasswordIsCheckedOnce(t *testing.T) {
	s, h := serveSwitchable(t, upstream.Config{CallerTTL: time.Minute})
	ctx := content.WithLogin(content.WithCaller(t.Context(), "ann"), content.Login{Username: "ann", Password: "bad"})
	for range 20 {
		if err := h.CheckLogin(ctx, tagRef("latest").Registry); !errors.Is(err, content.ErrDenied) {
			t.Fatalf("got %v, want a denial", err)
		}
	}
	if n := s.failedLogins.Load(); n != 1 {
		t.Errorf("the token server saw %d failed logins, want 1, or the account may get locked", n)
	}
}
