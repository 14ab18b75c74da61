package doctor_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestHarborsProxyProject(t *testing.T) {
	for password, want := range map[string]string{"right": "", "expired": `rejects the credentials of "ann"`} {
		p := newPatient(t)
		p.registry = origintest.New()
		p.registry.RequireToken(origintest.TokenServer{})
		p.registry.Account("ann", "right")
		harbor := httptest.NewServer(&habits.Harbor{Origin: p.registry})
		t.Cleanup(harbor.Close)
		p.replace["REGISTRY"] = harbor.URL + "/v2/hub"
		p.write("password", password)
		got := upstreamProblem(p)
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("with the %s password: got %q, want %q", password, got, want)
		}
	}
}

// Names at Google Artifact Registry have at least three components.
func TestRegistryThatCannotHaveTheProbedName(t *testing.T) {
	for _, rejectedAt := range []string{"/v2/library/", "/token"} {
		p := newPatient(t)
		p.registry = origintest.New()
		p.registry.RequireToken(origintest.TokenServer{})
		p.registry.Account("ann", "right")
		google := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, rejectedAt) && r.Header.Get("Authorization") != "" {
				http.Error(w, `{"errors":[{"code":"NAME_INVALID","message":"Missing image name."}]}`, http.StatusBadRequest)
				return
			}
			p.registry.ServeHTTP(w, r)
		}))
		t.Cleanup(google.Close)
		p.replace["REGISTRY"] = google.URL
		p.write("password", "right")
		if got := upstreamProblem(p); got != "" {
			t.Errorf("with a 400 at %s: got %q, want no problem", rejectedAt, got)
		}
	}
}

func upstreamProblem(p *patient) string {
	problem := "no finding about the upstream"
	for _, f := range p.examine("") {
		if f.Part == "upstream corp.test" {
			problem = f.Problem
		}
	}
	return problem
}
