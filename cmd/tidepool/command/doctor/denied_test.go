package doctor

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// These checks leave the server healthy, and doctor may not have the server's credentials to find out for itself.
func TestDeniedPullsAndRejectedCredentialsAreProblems(t *testing.T) {
	for _, c := range []struct{ part, state, remedy string }{
		{"rate limit of docker.io", upstreams.PullsDenied + "none are left" + upstreams.RemedyFollows + "wait", "wait"},
		{"upstream docker.io", upstreams.EndpointStatus{State: upstreams.StateLogin, Reason: "ci"}.Describe(), "renew"},
	} {
		problems := health.Problems(health.Facts{Checks: health.ParseChecks("[~] " + c.part + ": " + c.state)})
		if got := findingsOf(problems[0])[0]; got.Mild || !strings.HasPrefix(got.Remedy, c.remedy) {
			t.Errorf("got %+v, want a problem with the remedy %q", got, c.remedy)
		}
	}
}

func TestEachAffectedPartHasItsOwnFinding(t *testing.T) {
	found := findingsOf(health.Problem{Kind: "upstream-down", Parts: []string{"upstream ghcr.io", "upstream quay.io"}})
	if len(found) != 2 || found[0].Part != "upstream ghcr.io" || found[1].Part != "upstream quay.io" {
		t.Errorf("got %+v, want one finding for each upstream", found)
	}
}
