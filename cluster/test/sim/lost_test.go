package sim

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster"
)

// script is a simulated cluster to which a test does one thing after the other.
type script struct {
	*Sim
	t *testing.T
}

// scripted runs a test with some members that have met.
func scripted(t *testing.T, members, copies int, test func(s script)) {
	scriptedWith(t, Options{Seed: 1, Members: members}, copies, test)
}

func scriptedWith(t *testing.T, o Options, copies int, test func(s script)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sim, err := newSim(t.Context(), o)
		s := script{sim, t}
		s.must(err)
		s.replicas, s.pushCopies = 1, copies
		defer func() { s.must(errors.Join(s.end(), os.RemoveAll(s.dir))) }()
		s.must(s.join(o.Members))
		time.Sleep(time.Minute)
		test(s)
	})
}

func (s script) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s script) do(member int, q question) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	s.members[member].run.Answer(w, q.request(s.t.Context()))
	return w
}

// expect sends a request, and returns the body of the answer.
func (s script) expect(status, member int, q question) string {
	s.t.Helper()
	w := s.do(member, q)
	if w.Code != status {
		s.t.Fatalf("%v of image %d in %s at %s: %d, want %d: %s", q.action, q.image, q.repo.name, s.members[member].name, w.Code, status, w.Body)
	}
	return w.Body.String()
}

func (s script) push(member int, repo *repository, image int) {
	s.t.Helper()
	s.expect(http.StatusCreated, member, question{action: pushLayer, repo: repo, image: image})
	s.expect(http.StatusCreated, member, question{action: pushTag, repo: repo, image: image})
}

// has checks that the first tag of a repository stands for an image, and that its layer is there.
func (s script) has(member int, repo *repository, image int) {
	s.t.Helper()
	if got := s.expect(http.StatusOK, member, question{action: pullTag, repo: repo}); got != string(repo.manifest(image)) {
		s.t.Errorf("%s at %s is not image %d", repo.name, s.members[member].name, image)
	}
	s.expect(http.StatusOK, member, question{action: pullLayer, repo: repo, image: image})
}

func (s script) status(member int) cluster.ClaimStatus {
	status, _ := s.members[member].run.claims.Status()
	return status
}

// split cuts some members off from the others.
func (s script) split(side ...int) {
	in := map[*member]bool{}
	for _, i := range side {
		in[s.members[i]] = true
	}
	for _, a := range s.members {
		for _, b := range s.members {
			if in[a] != in[b] {
				s.net.Cut(networktest.Way{From: a.host(), To: b.host()})
			}
		}
	}
	s.tell(nil)
	time.Sleep(2 * notice)
}

// pushMany pushes image 1 to some repositories.
func (s script) pushMany(prefix string, n int) (repos []*repository) {
	for i := range n {
		repos = append(repos, &repository{name: fmt.Sprint(prefix, i)})
		s.push(0, repos[i], 1)
	}
	return repos
}

// TestPairWaitsTenMinutes kills the first of two members. The second serves what cannot have changed, says what the rest waits for, and
// goes on by itself.
func TestPairWaitsTenMinutes(t *testing.T) {
	scripted(t, 2, 2, func(s script) {
		app, release := &repository{name: "app"}, &repository{name: "releases/app"}
		s.push(1, app, 1)
		s.push(1, release, 1)
		s.must(s.crash(s.members[0], true))
		time.Sleep(9 * time.Minute)
		s.has(1, release, 1)
		s.expect(http.StatusOK, 1, question{action: pullDigest, repo: app, image: 1})
		s.expect(http.StatusTooManyRequests, 1, question{action: deleteTag, repo: app})
		s.expect(http.StatusServiceUnavailable, 1, question{action: pullTag, repo: &repository{name: "other"}})
		text := s.expect(http.StatusServiceUnavailable, 1, question{action: pullTag, repo: app})
		if !strings.Contains(text, "tidepool ring --lost m1") || !strings.Contains(text, "for 1m") {
			s.t.Errorf("the refusal does not say how long, or what to do: %s", text)
		}
		w := httptest.NewRecorder()
		s.members[1].run.Answer(w, httptest.NewRequest(http.MethodGet, "/v2/_catalog", nil))
		if w.Code != http.StatusServiceUnavailable {
			s.t.Errorf("the catalog: %d %s", w.Code, w.Body)
		}
		time.Sleep(time.Minute + 2*notice)
		s.has(1, app, 1)
		s.push(1, app, 2)
		s.must(s.startAll())
		time.Sleep(time.Minute)
		s.has(0, app, 2)
		if conflicts := s.status(0).Conflicts; len(conflicts) > 0 {
			s.t.Errorf("the dead member took no push: %v", conflicts)
		}
	})
}

// TestBothSidesTakePushes keeps a pair apart for more than ten minutes.
func TestBothSidesTakePushes(t *testing.T) {
	skipIfShort(t)
	scripted(t, 2, 2, func(s script) {
		apps, releases := s.pushMany("app", 4), make([]*repository, 4)
		s.split(0)
		time.Sleep(11 * time.Minute)
		for i := range releases { // each member is the earlier one for some, and owns some
			releases[i] = &repository{name: fmt.Sprint("releases/app", i)}
			for _, repo := range []*repository{apps[i], releases[i]} {
				s.push(i%2, repo, 2)
				time.Sleep(time.Second)
				s.push(1-i%2, repo, 3)
			}
		}
		s.heal()
		time.Sleep(time.Minute)
		for member := range 2 {
			for i := range releases {
				s.has(member, releases[i], 2)
				s.has(member, apps[i], 3)
				for _, other := range []question{{repo: releases[i], image: 3}, {repo: apps[i], image: 2}} {
					for _, other.action = range []action{pullDigest, pullLayer} {
						s.expect(http.StatusOK, member, other)
					}
				}
			}
			named := map[string]string{}
			for _, c := range s.status(member).Conflicts {
				named[c.Tag] = c.Kept + " " + c.Other
			}
			want := content.Sum(releases[0].manifest(2)).String() + " " + content.Sum(releases[0].manifest(3)).String()
			if len(named) != 8 || named[HostedRegistry+"/releases/app0:t0"] != want {
				s.t.Errorf("the status of %d names %v", member, named)
			}
		}
	})
}

// TestEmptyDiskIsMissing starts a member again under its name, without its disk.
func TestEmptyDiskIsMissing(t *testing.T) {
	skipIfShort(t)
	scripted(t, 3, 1, func(s script) {
		repos := s.pushMany("app", 12)
		s.must(s.thenStart(s.wipe(s.members[1])))
		time.Sleep(time.Minute)
		refused := 0
		for _, repo := range repos {
			if w := s.do(1, question{action: pullTag, repo: repo}); w.Code == http.StatusServiceUnavailable {
				refused++
			} else if w.Code != http.StatusOK {
				s.t.Errorf("%s: %d", repo.name, w.Code)
			}
		}
		missing := s.status(1).Missing
		if refused == 0 || refused == len(repos) || len(missing) != 1 || missing[0].Name != "m2" || !missing[0].Replaced {
			s.t.Fatalf("%d are refused; missing: %+v", refused, missing)
		}
		for _, r := range s.live() { // as the list of tidepool ring --lost does
			r.claims.Lose(missing[0].Name, missing[0].Disk, missing[0].Version)
		}
		for _, repo := range repos {
			s.push(2, repo, 2)
			s.has(1, repo, 2)
		}
	})
}

// TestStopOfAllKeepsCopies stops the members one after the other, and loses the disk of the last one.
func TestStopOfAllKeepsCopies(t *testing.T) {
	testenv.Extended(t)
	skipIfShort(t)
	scripted(t, 3, 2, func(s script) {
		repos := s.pushMany("releases/app", 12)
		for _, m := range s.members {
			s.must(s.leave(m))
		}
		s.must(os.RemoveAll(s.members[2].dir))
		s.must(s.startAll())
		time.Sleep(11 * time.Minute)
		for _, repo := range repos {
			s.has(2, repo, 1)
			s.checkCopies(repo)
		}
		if len(s.result.Faults) > 0 {
			s.t.Error(s.result.Faults)
		}
	})
}

// TestClaimedRepositoriesGoOn cuts a cluster of four in halves. Each repository goes on where both its copies are, and nowhere else.
func TestClaimedRepositoriesGoOn(t *testing.T) {
	skipIfShort(t)
	scripted(t, 4, 2, func(s script) {
		repos := s.pushMany("app", 24)
		s.split(0, 1)
		for _, repo := range repos {
			name := content.Ref{Registry: HostedRegistry, Repo: repo.name, Kind: content.KindManifest, Tag: "t0"}
			for _, side := range []int{0, 2} {
				if len(s.members[side].run.store.PushedAs(name))+len(s.members[side+1].run.store.PushedAs(name)) == 2 {
					s.push(side, repo, 2)
					s.has(side+1, repo, 2)
					s.result.Steps++
				} else {
					s.expect(http.StatusTooManyRequests, side, question{action: deleteTag, repo: repo})
				}
			}
		}
		if s.result.Steps == 0 {
			s.t.Error("no repository has both copies on one side")
		}
	})
}

// TestNewMembersMakeNoMajority has the second of a pair meet new members while the first takes pushes alone.
func TestNewMembersMakeNoMajority(t *testing.T) {
	skipIfShort(t)
	scripted(t, 2, 2, func(s script) {
		app := &repository{name: "app"}
		s.found()
		s.found()
		s.split(0)
		s.push(0, app, 1)
		s.must(s.startAll())
		time.Sleep(time.Minute)
		for member := 1; member < 4; member++ {
			s.expect(http.StatusServiceUnavailable, member, question{action: pullTag, repo: app})
		}
		s.heal()
		time.Sleep(2 * notice)
		s.has(3, app, 1)
	})
}

// TestMemberWithOnlyCopyIsWaitedFor kills a single server at the moment when others have joined it.
func TestMemberWithOnlyCopyIsWaitedFor(t *testing.T) {
	skipIfShort(t)
	scripted(t, 1, 2, func(s script) {
		app := s.pushMany("app", 1)[0]
		s.must(s.join(2))
		time.Sleep(10 * time.Millisecond)
		s.must(s.crash(s.members[0], false))
		time.Sleep(time.Minute)
		s.expect(http.StatusServiceUnavailable, 1, question{action: pullTag, repo: app})
		s.must(s.startAll())
		time.Sleep(time.Minute)
		s.must(s.crash(s.members[0], false)) // now the image has its copies
		time.Sleep(2 * notice)
		s.has(1, app, 1)
	})
}

// TestLossCausesNoExchangeBetweenAllPairs counts greetings around the moment at which twelve members stop waiting for another one.
func TestLossCausesNoExchangeBetweenAllPairs(t *testing.T) {
	skipIfShort(t)
	scripted(t, 13, 2, func(s script) {
		s.must(s.crash(s.members[12], false))
		time.Sleep(2 * notice)
		missing := s.status(0).Missing[0]
		for _, r := range s.live() {
			r.greetings.Store(0)
		}
		for _, r := range s.live() {
			r.claims.Lose(missing.Name, missing.Disk, missing.Version)
		}
		time.Sleep(time.Minute)
		var greetings int64
		for _, r := range s.live() {
			greetings += r.greetings.Load()
		}
		if greetings > 12 {
			s.t.Errorf("the loss has caused %d greetings, want at most one for each member", greetings)
		}
	})
}

// TestLateMemberWaitsNoLongerThanTheOthers restarts a member, and so its timer, while the only keeper of some repositories is missing.
func TestLateMemberWaitsNoLongerThanTheOthers(t *testing.T) {
	skipIfShort(t)
	scripted(t, 3, 1, func(s script) {
		s.pushMany("app", 6)
		s.must(s.crash(s.busiest(), false))
		time.Sleep(missingPatience - 2*time.Minute)
		late := s.live()[0].member
		s.must(s.crash(late, false))
		s.after.Wait() // see startAll
		s.must(s.restart(late))
		time.Sleep(time.Minute)
		if late.run.claims.Complete() == nil {
			s.t.Fatal("no repository waits for the missing member")
		}
		time.Sleep(time.Minute + 3*notice)
		if err := late.run.claims.Complete(); err != nil {
			s.t.Errorf("the others have stopped waiting, but %s reports: %v", late.name, err)
		}
	})
}
