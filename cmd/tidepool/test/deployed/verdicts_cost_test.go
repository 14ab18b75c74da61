package deployed

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// pullAnonymously pulls an image, and returns how long that has taken.
func (s *mixedSite) pullAnonymously(repo string, image *mixedImage, want int) time.Duration {
	s.T.Helper()
	began := time.Now()
	for _, path := range image.paths(repo) {
		if status, body := s.send(s.Members[0], "", "GET", path, ""); status != want {
			s.T.Errorf("%s: got %d %.200s, want %d", path, status, body, want)
		}
	}
	return time.Since(began)
}

func TestCheckAddsOneRoundTripToAFirstPullAndNoneToACachedOne(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	type cost struct {
		took     time.Duration
		requests int
	}
	measure := func(pullPrivate string) (costs []cost) {
		synctest.Test(t, func(t *testing.T) {
			s := newMixedSite(t, 1, func(m *Instance) { m.Settings.In("access")["pull_private"] = pullPrivate })
			s.Hub.When().Delay(roundTrip)
			official, r := &mixedRepository{name: "library/app"}, s.repos[0]
			s.pullAnonymously(official.name, s.publish(official, false), http.StatusOK) // now it knows the token server
			for _, image := range []*mixedImage{r.images[0], r.images[0], s.publish(r, false)} {
				time.Sleep(time.Minute)
				s.Hub.Forget()
				took := s.pullAnonymously(r.name, image, http.StatusOK).Round(roundTrip)
				costs = append(costs, cost{took, s.Hub.Count()})
			}
		})
		return costs
	}
	unchecked, checked := measure("anyone"), measure("users")
	t.Logf("a first pull, a cached one, and a new tag: %v without checks, %v with them", unchecked, checked)
	for i, more := range []cost{{roundTrip, 2}, {0, 0}, {roundTrip, 1}} {
		if checked[i].took > unchecked[i].took+more.took || checked[i].requests > unchecked[i].requests+more.requests {
			t.Errorf("pull %d costs %+v, want at most %+v more than %+v", i+1, checked[i], more, unchecked[i])
		}
	}
}

func TestChecksOfStoredRepositoriesYieldToARequestLimit(t *testing.T) {
	testenv.Extended(t)
	stored := 100
	if testenv.Long {
		stored = 1000 // CPU time grows with the square: planning pauses in proportion to its duration, which is zero in virtual time
	}
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(m *Instance) { m.Settings.In("access")["pull_private"] = "anyone" })
		m := s.Members[0]
		var repos []*mixedRepository
		for i := range stored {
			r := &mixedRepository{name: fmt.Sprint("stored/app", i)}
			s.pullAnonymously(r.name, s.publish(r, false), http.StatusOK)
			repos = append(repos, r)
		}
		delete(m.Settings.In("access"), "pull_private")
		m.Settings.In("upstreams", Hub)["requests"] = "60/m"
		s.pause(0)
		for i := range stored / 15 {
			time.Sleep(70 * time.Second)
			r := &mixedRepository{name: fmt.Sprint("new/app", i)}
			if took := s.pullAnonymously(r.name, s.publish(r, false), http.StatusOK); took > time.Second {
				t.Errorf("a new image has waited for %v", took)
			}
		}
		time.Sleep(time.Duration(stored) * 3 * time.Second)
		s.Hub.When().Status(http.StatusServiceUnavailable)
		for _, r := range repos {
			s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		}
	})
}

func TestFirstCheckWaitsOutAShortThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(*Instance) {})
		s.Hub.When(origintest.Token, origintest.Anonymous).Times(2).Status(http.StatusTooManyRequests)
		s.pullAnonymously(s.repos[0].name, s.repos[0].images[0], http.StatusOK)
	})
}

func TestFirstCheckReportsARequestLimitAsAPullDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(m *Instance) { m.Settings.In("upstreams", Hub)["requests"] = "20/h" })
		for i := range 20 {
			r := &mixedRepository{name: fmt.Sprint("new/app", i)}
			status, response := s.send(s.Members[0], "", "GET", s.publish(r, false).paths(r.name)[0], "")
			if status != http.StatusOK && (status == http.StatusBadGateway || !strings.Contains(string(response), "limits requests")) {
				t.Fatalf("at the limit, got %d %s", status, response)
			}
			if i == 19 && status == http.StatusOK {
				t.Error("the limit was not reached")
			}
		}
	})
}

func TestStatusReportsClientsThatBypassTheServer(t *testing.T) {
	rules := func(all ...Settings) func(*Instance) {
		return func(m *Instance) {
			access := m.Settings.In("access")
			access["pull_private"], access["rules"] = "users", append(all, Settings{"who": "user:*", "may": "admin"})
		}
	}
	for name, c := range map[string]struct {
		configure func(*Instance)
		repo      string // that Docker asks the mirror for
		isDown    bool
		status    int
		want      string
	}{
		"a public image":  {configure: func(*Instance) {}, repo: "open/app", status: http.StatusOK},
		"a mistyped name": {configure: func(*Instance) {}, repo: "closed/tpyo", status: http.StatusUnauthorized},
		"a private image that users have pulled": {
			configure: func(*Instance) {}, repo: "closed/app", status: http.StatusUnauthorized, want: "login-required",
		},
		"a private image, as the operator has decided": {
			configure: rules(Settings{"who": "anyone", "may": "pull"}), repo: "closed/app", status: http.StatusUnauthorized,
		},
		"a private image for a named network": {
			configure: rules(Settings{"who": "anyone", "may": "pull"}, Settings{"who": "network:192.0.2.0/24", "may": "pull"}),
			repo:      "closed/app", status: http.StatusOK,
		},
		"rules that demand a login": {
			configure: rules(Settings{"who": "user:*", "may": "pull"}), repo: "open/app", status: http.StatusUnauthorized, want: "login-required",
		},
		"an upstream that cannot be asked what is public": {
			configure: func(m *Instance) {
				m.Settings.In("access")["pull_private"], m.Settings.In("upstreams", Hub)["endpoints"] = "users", "http://"+Hub+".test"
			},
			repo: "open/app", status: http.StatusUnauthorized, want: "login-required",
		},
		"a new repository in an outage": {
			configure: func(*Instance) {}, repo: "open/app", isDown: true, status: http.StatusBadGateway, want: "visibility-unknown",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := newMixedSite(t, 1, c.configure)
				s.Hub.Private("closed/tpyo")
				s.fetch(s.Members[0], s.repos[1], s.repos[1].images[0], byPull)
				if c.isDown {
					s.Hub.When().Status(http.StatusServiceUnavailable)
				}
				image := s.repos[0].images[0]
				if c.repo == s.repos[1].name {
					image = s.repos[1].images[0]
				}
				s.pullAnonymously(c.repo, image, c.status)
				got := slices.DeleteFunc(s.problems(), func(kind string) bool { return kind != "login-required" && kind != "visibility-unknown" })
				if want := slices.DeleteFunc([]string{c.want}, func(kind string) bool { return kind == "" }); !slices.Equal(got, want) {
					t.Errorf("got the problems %q, want %q", got, want)
				}
			})
		})
	}
}

func TestStatusReportsThatNobodyCanPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(m *Instance) {
			m.Settings["listen"] = "10.0.0.1:5000"
			m.Settings["access"] = Settings{"pull_private": "users"}
			m.Settings.In("upstreams", Hub)["endpoints"] = "http://" + Hub + ".test"
		})
		if got := s.problems(); !slices.Contains(got, "login-required") {
			t.Errorf("got the problems %q, want login-required before any pull", got)
		}
	})
}
