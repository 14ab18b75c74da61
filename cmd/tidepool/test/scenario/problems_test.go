package scenario

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestEveryMemberReportsAFailedRequest(t *testing.T) {
	testenv.Extended(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		o.When().Status(http.StatusServiceUnavailable)
		f := startFleet(t, o, 2, fleetSetup{})
		f.members[0].get("/v2/" + repo + "/manifests/1")
		for _, isRecent := range []bool{true, false} {
			time.Sleep(8 * time.Minute)
			for _, m := range f.members {
				got := string(m.admin("/api/v1/status").body)
				if strings.Contains(got, "1 request failed") != isRecent {
					t.Errorf("%s reports %s; want the failed request for 15 minutes (recent: %t)", m.cluster.Name, got, isRecent)
				}
			}
		}
	})
}

func TestProblemsHideWhatClientsRequested(t *testing.T) {
	for isLocal, want := range map[bool]string{false: "for docker.io/(hidden)", true: "for docker.io/" + repo} {
		bubble(t, "", func(t *testing.T) {
			o := origintest.New()
			o.When().Status(http.StatusServiceUnavailable)
			w := inBubble(t, o, plan{remoteAdmin: !isLocal})
			w.get("/v2/" + repo + "/manifests/1")
			time.Sleep(time.Second)
			if got := string(w.admin("/api/v1/status").body); !strings.Contains(got, want) || strings.Contains(got, repo) != isLocal {
				t.Errorf("want %q, and the name only for a reader who may see clients, in %s", want, got)
			}
		})
	}
}
