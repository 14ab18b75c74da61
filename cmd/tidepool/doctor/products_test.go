package doctor_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/habits"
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
		got := "no finding about the upstream"
		for _, f := range p.examine("") {
			if f.Part == "upstream corp.test" {
				got = f.Problem
			}
		}
		if !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("with the %s password: got %q, want %q", password, got, want)
		}
	}
}
