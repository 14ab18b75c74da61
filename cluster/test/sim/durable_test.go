package sim

import (
	"errors"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

func skipIfShort(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
}

// TestSealedCopyIsNotServed replaces the members of a pair while the first one is missing, so that no claim is possible. The last member
// has only a sealed copy, and must neither serve it nor lose its deletions, also over a restart.
func TestSealedCopyIsNotServed(t *testing.T) {
	skipIfShort(t)
	scripted(t, 2, 2, func(s script) {
		release, app := s.pushMany("releases/app", 1)[0], s.pushMany("app", 1)[0]
		s.expect(http.StatusAccepted, 0, question{action: deleteTag, repo: app})
		s.must(s.crash(s.members[0], false))
		s.must(s.start(s.found()))
		<-s.members[2].run.ready
		s.must(errors.Join(s.leave(s.members[1]), os.RemoveAll(s.members[1].dir), s.crash(s.members[2], false), s.restart(s.members[2])))
		time.Sleep(2 * notice)
		s.expect(http.StatusServiceUnavailable, 2, question{action: pullTag, repo: release})
		for _, m := range s.status(2).Missing {
			s.members[2].run.claims.Lose(m.Name, m.Disk, m.Version)
		}
		s.has(2, release, 1)
		s.expect(http.StatusNotFound, 2, question{action: pullTag, repo: app})
		s.expect(http.StatusOK, 2, question{action: pullDigest, repo: app, image: 1})
	})
}

// TestNewMemberWaitsForReplicas starts a member that cannot store the replicas that the other one lacks.
func TestNewMemberWaitsForReplicas(t *testing.T) {
	skipIfShort(t)
	scripted(t, 1, 2, func(s script) {
		s.pushMany("app", 2)
		first, second := s.members[0], s.found()
		s.must(s.start(second))
		second.disk.byQuota.Store(true)
		second.disk.full.Store(true)
		time.Sleep(missingPatience - time.Minute)
		if status := s.status(0); !first.run.isReady() || second.run.isReady() || status.Least != 1 || status.Degraded != 2 {
			s.t.Errorf("ready: %t and %t, with %+v; want only the first, with 2 degraded repositories",
				first.run.isReady(), second.run.isReady(), status)
		}
		time.Sleep(2 * time.Minute)
		if !second.run.isReady() {
			s.t.Error("the new member is not ready after ten minutes")
		}
		s.must(errors.Join(s.crash(first, false), s.crash(second, false), s.restart(first)))
		time.Sleep(notice)
		if !first.run.isReady() {
			s.t.Error("a member waits although no other one is ready")
		}
	})
}

// TestNewMembersKnowTheKeepers kills both keepers of a repository after most members have joined. They must wait for that repository only.
func TestNewMembersKnowTheKeepers(t *testing.T) {
	skipIfShort(t)
	scripted(t, 2, 2, func(s script) {
		app := s.pushMany("app", 1)[0]
		s.must(s.join(3))
		time.Sleep(2 * notice) // before the repository follows the ring
		for _, m := range s.members {
			if len(m.run.store.PinsOf(cache.PushOwner)) > 0 {
				s.must(s.crash(m, false))
			}
		}
		time.Sleep(2 * notice)
		survivor := s.live()[0].member.number - 1
		s.expect(http.StatusServiceUnavailable, survivor, question{action: pullTag, repo: app})
		other := &repository{name: "other"}
		s.push(survivor, other, 1)
		s.has(survivor, other, 1)
	})
}

// TestEmptyRepositoryIsNotAnsweredByMinority claims repositories without entries, and then pushes to them on the other side of a partition.
func TestEmptyRepositoryIsNotAnsweredByMinority(t *testing.T) {
	skipIfShort(t)
	scripted(t, 5, 2, func(s script) {
		var repos []*repository
		for _, name := range "abcdefghijklmnopqrst" {
			repos = append(repos, &repository{name: string(name)})
			s.expect(http.StatusNotFound, 0, question{action: pullTag, repo: repos[len(repos)-1]})
		}
		s.split(0, 1)
		for _, repo := range repos {
			s.push(2, repo, 1)
			s.expect(http.StatusServiceUnavailable, 0, question{action: pullTag, repo: repo})
		}
	})
}
