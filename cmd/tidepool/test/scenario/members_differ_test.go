package scenario

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestMembersThatDifferAreReportedAfterARollout(t *testing.T) {
	accountFleetTest(t, func(t *testing.T, f *accountFleet) {
		odd := f.members[2]
		odd.reconfigure("any_upstream: false", "any_upstream: true")
		f.overwrite(odd.usersFile(), []byte(userLine(t, "ann")))
		f.overwrite(odd.tokensFile(), append([]byte("# a comment makes no difference\n"), f.tokens...))
		time.Sleep(14 * time.Minute)
		f.members[0].hasProblems("during a rollout")
		f.restart(false, odd)
		time.Sleep(2 * time.Minute)
		for _, w := range f.members {
			problem := w.hasProblems("after a rollout", health.MembersDiffer)[0]
			wantTexts(t, fmt.Sprint(problem.Details), "access.htpasswd differs between (m0, m1) and (m2)", "any_upstream differs")
			wantTexts(t, string(w.admin("/metrics").body), "tidepool_differing_settings 2\n")
			wantTexts(t, w.health(), "[~] settings")
			w.admin("/healthz").is(t, http.StatusOK)
			w.admin("/readyz").is(t, http.StatusOK)
		}

		odd.reconfigure("any_upstream: true", "any_upstream: false")
		f.overwrite(odd.usersFile(), f.users)
		time.Sleep(time.Minute)
		f.members[0].hasProblems("with the same settings")
	})
}

func TestRevocationsAndFormerMembersAreNoDifference(t *testing.T) {
	accountFleetTest(t, func(t *testing.T, f *accountFleet) {
		f.members[2].reconfigure("any_upstream: false", "any_upstream: true")
		f.revoke(f.members[0].usersFile(), "ann", accounts.RemoveUser)
		f.members[2].close()
		time.Sleep(16 * time.Minute)
		if checks := f.members[0].health(); strings.Contains(checks, "differs") {
			t.Errorf("want no difference: %s", checks)
		}
	})
}

func TestCriticalProblemShowsAtEveryMember(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		corp := origintest.New()
		corp.RequireToken(origintest.TokenServer{})
		corp.Account("acme", "right")
		origintest.ServeIn(t, f.network, "corp.test:80", corp)
		for i, password := range []string{"right", "right", "wrong"} {
			f.members[i].reconfigure("upstreams: {", "upstreams: {corp.test: {endpoints: ['http://corp.test'], cleartext_login: true, "+
				"credentials: [{username: acme, password_file: "+write(t, password)+"}]}, ")
		}
		for i := range 20 { // each member owns some
			corp.Put(fmt.Sprint("app", i), "1", smallImage(i))
			f.members[0].get(fmt.Sprint("/v2/corp.test/app", i, "/manifests/1"))
		}
		for _, w := range f.members {
			problem := docOf[health.Status](t, w, "/api/v1/status").Problems[0]
			if want := "The credentials for corp.test are rejected, as seen by m2"; problem.Title != want {
				t.Errorf("%s reports %+v, want %q", w.cluster.Name, problem, want)
			}
		}
		if checks := f.members[0].health(); strings.Contains(checks, "[~] upstream corp.test") {
			t.Errorf("want /healthz to stay local: %s", checks)
		}
		f.overwrite(f.members[2].host.Live().Config.Upstreams["corp.test"].Credentials[0].PasswordFile, []byte("right"))
		time.Sleep(time.Minute)
		for _, problem := range docOf[health.Status](t, f.members[0], "/api/v1/status").Problems {
			if problem.Level == health.Critical {
				t.Errorf("after the repair, there is still %+v", problem)
			}
		}
	})
}
