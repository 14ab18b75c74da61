package sim

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// This file has the events that threaten the replicas of pushed images.

// wipe kills a member and deletes its data directory.
func (s *Sim) wipe(m *member) error {
	excused := s.pushCopies == 1 || !s.isCalm()
	if err := s.crash(m, false); err != nil {
		return err
	}
	return s.destroy(m, excused)
}

// replace starts the successor of a member whose data directory is gone, and waits until it is ready.
func (s *Sim) replace(m *member, newName bool) error {
	if newName {
		m.retired, m = true, s.found()
	}
	s.after.Wait() // see startAll
	if err := s.restart(m); err != nil {
		return err
	}
	<-m.run.ready
	return nil
}

// roll replaces a member as a rollout does if data directories die with their pods.
func (s *Sim) roll(m *member, newName bool) error {
	excused := s.unsafeToRoll(m)
	if err := errors.Join(s.leave(m), s.destroy(m, excused)); err != nil {
		return err
	}
	return s.replace(m, newName)
}

// unsafeToRoll reports whether a member may be unable to hand anything over.
func (s *Sim) unsafeToRoll(m *member) bool {
	return !m.disk.works() || !slices.ContainsFunc(s.live(), func(r *running) bool {
		return r.member != m && r.member.disk.works() && s.net.Connected(m.host(), r.member.host())
	}) || s.mayHaveLost
}

// crashAndRoll replaces a member that has crashed, and then all members, each as soon as the one before it is ready.
func (s *Sim) crashAndRoll(newNames bool) error {
	s.rest(repairTime)
	m := s.anyMember()
	if err := errors.Join(s.wipe(m), s.replace(m, newNames)); err != nil {
		return err
	}
	for _, r := range s.live() {
		if err := s.roll(r.member, newNames); err != nil {
			return err
		}
	}
	return nil
}

// loseDisks has one member after the other crash, and return under its name with an empty disk.
func (s *Sim) loseDisks() error {
	for _, m := range s.members[:2] {
		s.rest(repairTime)
		if err := errors.Join(s.wipe(m), s.restart(m)); err != nil {
			return err
		}
		time.Sleep(time.Second)
		s.checkReportedReplicas(false)
	}
	return nil
}

// killUnrelated kills two members that have no repository in common, and then restarts a third and adds another.
func (s *Sim) killUnrelated() error {
	for i, a := range s.members {
		for _, b := range s.members[:i] {
			if slices.ContainsFunc(s.clients.repos, func(r *repository) bool { return s.keeps(a, r) && s.keeps(b, r) }) {
				continue
			}
			if err := errors.Join(s.crash(a, false), s.crash(b, true)); err != nil {
				return err
			}
			time.Sleep(2 * notice)
			third := s.anyMember()
			before := s.clients.refused()
			if err := errors.Join(s.leave(third), s.restart(third), s.start(s.found())); err != nil {
				return err
			}
			time.Sleep(outage)
			if n := s.clients.refused() - before; n > 0 && s.pushCopies > 1 {
				s.fail("%d requests were refused, although each repository has a replica", n)
			}
			return nil
		}
	}
	return errors.New("all members have a repository in common")
}

// loseAtDifferentTimes kills a member, has only one of the others lose it, and starts it again. The second time, all others lose it, one
// after the other.
func (s *Sim) loseAtDifferentTimes() error {
	for _, losers := range []int{1, len(s.members) - 1} {
		m := s.anyMember()
		if err := s.crash(m, true); err != nil {
			return err
		}
		time.Sleep(2 * notice)
		for _, r := range s.live()[:losers] {
			status, _ := r.claims.Status()
			for _, missing := range status.Missing {
				r.claims.Lose(missing.Name, missing.Disk, missing.Version)
			}
			time.Sleep(time.Duration(s.random.Int64N(int64(2 * time.Second))))
		}
		if err := s.startAll(); err != nil {
			return err
		}
		s.rest(repairTime)
	}
	return nil
}

func (s *Sim) keeps(m *member, r *repository) bool {
	_, known := m.run.store.TagsAfter(r.ref(), "", 0)
	return known
}

func (r *repository) ref() content.Ref {
	return content.Ref{Registry: HostedRegistry, Repo: r.name, Kind: content.KindManifest}
}

// busiest returns the member with the most repositories.
func (s *Sim) busiest() *member {
	count := func(r *running) int { return len(r.store.Repositories(HostedRegistry)) }
	return slices.MaxFunc(s.live(), func(a, b *running) int { return count(a) - count(b) }).member
}

// freezeDisk has all writes of a member hang for some time.
func (s *Sim) freezeDisk() error {
	m := s.busiest()
	m.run.serves.Store(false)
	m.disk.freeze()
	time.Sleep(notice)
	s.rest(longestWait)
	if m.run.store.Health() == nil {
		s.fail("%s reports a healthy disk, although its writes hang", m.name)
	}
	if s.pushCopies > 1 {
		s.expectService("the disk of "+m.name+" hangs", outage/2)
	}
	m.disk.thaw()
	m.run.serves.Store(true)
	return nil
}

// fillDisk leaves no space at one member.
func (s *Sim) fillDisk() error {
	m := s.busiest()
	m.disk.full.Store(true)
	time.Sleep(2 * notice)
	s.expectService("the disk of "+m.name+" is full", outage/2)
	m.disk.full.Store(false)
	return nil
}

// restoreSnapshot puts an old snapshot in the place of a member's data directory, while another member is down.
func (s *Sim) restoreSnapshot() error {
	m := s.busiest()
	other, snapshot := s.members[m.number%len(s.members)], m.dir+"-snapshot"
	s.settle()
	if err := os.CopyFS(snapshot, os.DirFS(m.dir)); err != nil {
		return err
	}
	time.Sleep(outage)
	if err := errors.Join(s.crash(m, false), s.crash(other, false)); err != nil {
		return err
	}
	s.after.Wait()
	if err := errors.Join(s.destroy(m, s.pushCopies == 1), os.Rename(snapshot, m.dir)); err != nil {
		return err
	}
	return s.thenStart(s.restart(m))
}

// startClone runs a copy of a member beside the original.
func (s *Sim) startClone() error {
	m, clone := s.busiest(), s.found()
	clone.name, clone.dir, clone.retired = m.name, m.dir+"-clone", true
	s.settle()
	if err := errors.Join(os.CopyFS(clone.dir, os.DirFS(m.dir)), s.start(clone)); err != nil {
		return err
	}
	clone.run.serves.Store(false)
	time.Sleep(outage)
	for _, twin := range []*member{m, clone} {
		if twin.run.isReady() {
			s.fail("%s is ready at %s, although another member has its name", twin.name, twin.host())
		}
	}
	return errors.Join(s.crash(clone, false), os.RemoveAll(clone.dir))
}

const (
	manyTags = 2000
	// fileTime is how long a disk with real syncs takes for a small file.
	fileTime = 2 * time.Millisecond
)

// withManyTags lets something happen to the member that answers for a repository with thousands of tags.
func (s *Sim) withManyTags(happen func(holder *member) error) error {
	repo, at := s.clients.repos[len(s.clients.repos)-1], s.members[0].run
	if status := s.clients.send(at, question{action: pushLayer, repo: repo, image: maxImages}); status != http.StatusCreated {
		return fmt.Errorf("the layer of the many tags: %d", status)
	}
	if err := s.pushTags(at, repo, maxImages, manyTags); err != nil {
		return err
	}
	s.perFile = fileTime
	for _, m := range s.members {
		m.disk.perFile.Store(int64(fileTime))
	}
	holder := at.claims.Order(repo.ref())[0]
	err := happen(s.members[slices.IndexFunc(s.members, func(m *member) bool { return m.name == holder })])
	time.Sleep(outage)
	s.rest(outage / 4)
	time.Sleep(outage) // the ring has settled, and the repository moves
	return err
}

// pushTags pushes n tags, a hundred at a time, for an image whose layer was pushed.
func (s *Sim) pushTags(at *running, repo *repository, image, n int) error {
	for first := 0; first < n; first += 100 {
		req := question{action: pushTag, repo: repo, image: image}.request(s.ctx)
		req.URL.Path = "/v2/" + HostedRegistry + "/" + repo.name + "/manifests/" + content.Sum(repo.manifest(image)).String()
		for i := range 100 {
			req.URL.RawQuery += fmt.Sprintf("&tag=v%d", first+i)
		}
		if w := httptest.NewRecorder(); !at.Answer(w, req) || w.Code != http.StatusCreated {
			return fmt.Errorf("the many tags: %d %s", w.Code, w.Body)
		}
	}
	return nil
}
