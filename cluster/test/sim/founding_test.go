package sim

import (
	"net/http"
	"testing"
	"time"
)

// TestNewMembersFoundNoSecondRegistry has two members with empty disks meet while the other seed is down, before the rest of the cluster
// has called them.
func TestNewMembersFoundNoSecondRegistry(t *testing.T) {
	skipIfShort(t)
	scriptedWith(t, Options{Seed: 1, Members: 5, Gossip: true}, 3, func(s script) {
		app := s.pushMany("releases/app", 1)[0]
		time.Sleep(repairTime)
		s.must(s.wipe(s.members[0]))
		s.must(s.crash(s.members[1], false))
		s.must(s.start(s.found()))
		time.Sleep(time.Minute)
		s.split(0, 5)
		s.cutAir()
		s.after.Wait() // see startAll
		s.must(s.restart(s.members[0]))
		for len(s.members[0].run.view().Members) == 1 {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond)
		s.heal()
		for range 20 {
			for _, member := range []int{0, 5} {
				if w := s.do(member, question{action: pullTag, repo: app}); w.Code != http.StatusOK && w.Code != http.StatusServiceUnavailable {
					s.t.Fatalf("%s returns %d for a pushed tag, want 200 or 503: %s", s.members[member].name, w.Code, w.Body)
				}
			}
			time.Sleep(250 * time.Millisecond)
		}
		time.Sleep(2 * notice)
		s.has(5, app, 1)
	})
}

// TestMemberThatNeverJoinedLosesNothing has a new member give up on finding the cluster, and take a push to a tag that the cluster has too.
func TestMemberThatNeverJoinedLosesNothing(t *testing.T) {
	skipIfShort(t)
	scripted(t, 2, 2, func(s script) {
		app := s.pushMany("app", 1)[0]
		s.found()
		s.split(2)
		s.must(s.startAll())
		time.Sleep(missingPatience + notice)
		s.push(2, app, 2)
		s.heal()
		time.Sleep(time.Minute)
		s.has(0, app, 2)
		s.expect(http.StatusOK, 0, question{action: pullDigest, repo: app, image: 1})
		s.expect(http.StatusOK, 0, question{action: pullLayer, repo: app, image: 1})
		if conflicts := s.status(0).Conflicts; len(conflicts) != 1 {
			s.t.Errorf("conflicts: %v, want that of the tag", conflicts)
		}
	})
}
