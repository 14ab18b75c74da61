package cache

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

const (
	to1970   = -30 * 365 * day // from the start of virtual time
	tenYears = 10 * 365 * day
)

// retainingSite is a hosted registry with a retention rule and an unreliable clock. It fails the test if a tag in use is deleted.
type retainingSite struct {
	*Cache
	t                   *testing.T
	dir                 string
	keep                time.Duration
	skipped, clockError atomic.Int64
	pushes              int
	tags                []Ref             // those that should exist
	pulls               map[Ref]time.Time // the last pull under a correct clock
}

func newRetainingSite(t *testing.T, keep time.Duration) *retainingSite {
	s := &retainingSite{t: t, dir: t.TempDir(), keep: keep, pulls: map[Ref]time.Time{}}
	s.boot(0)
	t.Cleanup(s.shutDown)
	return s
}

func (s *retainingSite) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *retainingSite) trueTime() time.Time { return time.Now().Add(time.Duration(s.skipped.Load())) }

func (s *retainingSite) shutDown() { s.must(s.Close()) }

func (s *retainingSite) boot(clockError time.Duration) {
	s.clockError.Store(int64(clockError))
	s.Cache = mustOpen(s.t, newFakeRegistry(), Options{
		Dir: s.dir, ScrubRate: -1, FS: steadyDisk{}, Memory: 1 << 20,
		Now:     func() time.Time { return s.trueTime().Add(time.Duration(s.clockError.Load())) },
		Hosted:  func(string) bool { return true },
		TagRule: func(Ref) PushRule { return PushRule{Newest: 1, Keep: s.keep} },
	})
	time.Sleep(10 * time.Second)
}

func (s *retainingSite) reboot(clockError time.Duration) {
	s.shutDown()
	s.boot(clockError)
}

// pass lets time pass, in steps that are too short to count as a jump of the clock. Retention runs after each.
func (s *retainingSite) pass(d time.Duration) {
	s.t.Helper()
	for ; d > 0; d -= 2 * day {
		s.skipped.Add(int64(min(d, 2*day) - time.Hour))
		time.Sleep(time.Hour)
		s.tags = slices.DeleteFunc(s.tags, func(tag Ref) bool {
			_, exists := s.FindPin(PushOwner, tag)
			if unused := s.trueTime().Sub(s.pulls[tag]); !exists && unused < s.keep-time.Minute {
				s.t.Fatalf("%s was deleted %v after a pull, want it kept for %v", tag, unused, s.keep)
			}
			return !exists
		})
	}
}

func emptyIndexOf(tag Ref) []byte {
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"tag":%q}}`, content.TypeIndex, tag.Tag)
}

func (s *retainingSite) push() Ref {
	s.pushes++
	tag := Ref{Registry: "apps.test", Repo: "app", Kind: KindManifest, Tag: fmt.Sprint("v", s.pushes)}
	_, err := s.Push(s.t.Context(), Push{Ref: tag, Data: emptyIndexOf(tag)})
	s.must(err)
	s.tags = append(s.tags, tag)
	return tag
}

func (s *retainingSite) pull(tag Ref) {
	time.Sleep(time.Minute)
	s.MarkPulled(tag)
	if s.clockError.Load() == 0 {
		s.pulls[tag] = s.trueTime()
	}
}

// copyOf returns a new data directory with some folders of another.
func (s *retainingSite) copyOf(from string, folders ...string) string {
	to := s.t.TempDir()
	s.copyInto(to, from, folders...)
	return to
}

func (s *retainingSite) copyInto(to, from string, folders ...string) {
	for _, folder := range folders {
		s.must(os.CopyFS(filepath.Join(to, folder), os.DirFS(filepath.Join(from, folder))))
	}
}

func (s *retainingSite) database() string { return filepath.Join(s.dir, "store", "facts.db") }

// corrupt replaces a text in the database, which leaves its structure intact.
func (s *retainingSite) corrupt(text string) {
	data, err := os.ReadFile(s.database())
	s.must(err)
	s.must(os.WriteFile(s.database(), bytes.ReplaceAll(data, []byte(text), make([]byte, len(text))), 0o600))
}

// importBackup moves all tags to a new server, as export --backup and import do.
func (s *retainingSite) importBackup() {
	pins := s.PinsOf(PushOwner)
	slices.SortFunc(pins, func(a, b Pin) int { return b.Parts[0].AsOf.Compare(a.Parts[0].AsOf) })
	s.dir = s.t.TempDir()
	s.reboot(0)
	for _, p := range pins {
		_, err := s.Push(s.t.Context(), Push{Ref: p.Ref, Data: emptyIndexOf(p.Ref), Import: true, At: p.Parts[0].AsOf})
		s.must(err)
	}
}

// wantUnusedTagsToExpire allows for the days in which a corrected clock is not trusted yet.
func (s *retainingSite) wantUnusedTagsToExpire() {
	s.t.Helper()
	s.pass(s.keep + 10*day)
	if len(s.tags) != 1 {
		s.t.Errorf("after a whole period without pulls the tags are %v, want only the newest", s.tags)
	}
}

func TestRetentionKeepsPulledTagsInRandomHistories(t *testing.T) {
	testenv.Slow(t)
	for _, seed := range tunetest.Seeds(t, 50, 1, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { runRetentionHistory(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runRetentionHistory(t *testing.T, random *rand.Rand) {
	oneOf := func(choices ...time.Duration) time.Duration { return choices[random.IntN(len(choices))] }
	s := newRetainingSite(t, oneOf(14*day, 30*day, 150*day))
	pullSome := func() {
		for _, tag := range s.tags {
			if random.IntN(2) == 0 {
				s.pull(tag)
			}
		}
	}
	var restoreAll, restoreImages func()
	takeSnapshot := func() {
		dir := s.copyOf(s.dir, "store")
		tags := slices.Clone(s.tags)
		pulls := maps.Clone(s.pulls)
		restoreImages = func() {
			s.dir = s.copyOf(dir, "store/pins", "store/blobs")
			s.tags = slices.Clone(tags)
		}
		restoreAll = func() {
			s.dir = s.copyOf(dir, "store")
			s.tags = slices.Clone(tags)
			s.pulls = maps.Clone(pulls) // later ones cannot be known
		}
	}
	whileOff := map[string]func(){
		"restart":                func() {},
		"long power cut":         func() { s.skipped.Add(int64(5 * day)) },
		"snapshot":               takeSnapshot,
		"restore of a snapshot":  func() { restoreAll() },
		"restore of only images": func() { restoreImages() },
		"lost database":          func() { s.must(os.Remove(s.database())) },
		"corrupt database":       func() { s.must(os.WriteFile(s.database(), randomBytes(1, 1<<16), 0o600)) },
		"corrupt records":        func() { s.corrupt(s.trueTime().UTC().Format("2006-01-")) },
	}
	events := slices.Sorted(maps.Keys(whileOff))
	s.push()
	s.push()
	takeSnapshot()
	for range 12 {
		if s.hosted.ClockDoubt() == nil { // otherwise its time may be in the future, and it would stay until then
			s.push()
		}
		pullSome()
		s.pass(oneOf(day, s.keep/3, s.keep*2/3).Truncate(day))
		if random.IntN(12) == 0 {
			t.Log("restore of a backup")
			s.importBackup()
		}
		event := events[random.IntN(len(events))]
		clockError := oneOf(0, 0, 0, to1970, -50*day, tenYears)
		t.Logf("%s: %s, and a boot with the clock off by %d days", s.trueTime().Format(time.DateOnly), event, clockError/day)
		s.shutDown()
		whileOff[event]()
		s.boot(clockError)
		pullSome()
		s.pass(oneOf(0, time.Hour))
		if clockError < 0 {
			s.pass(oneOf(0, 6*day))
		}
		s.clockError.Store(0)
		if random.IntN(2) == 0 {
			s.reboot(0)
		}
		s.pass(time.Hour)
	}
	s.wantUnusedTagsToExpire()
}

func TestRetentionKeepsAnOldTagInUse(t *testing.T) {
	testenv.Slow(t)
	pullWithWrongClock := func(clockError, lasting time.Duration) func(*retainingSite) {
		return func(s *retainingSite) {
			s.boot(clockError)
			s.pull(s.tags[0])
			s.pass(lasting)
			s.shutDown()
		}
	}
	for name, whileOff := range map[string]func(*retainingSite){
		"restore": func(s *retainingSite) {
			s.dir = s.copyOf(s.dir, "store/pins", "store/blobs")
			s.boot(to1970)
			s.pass(time.Hour)
			if at := s.Pulled(s.tags[0]); !at.IsZero() {
				s.t.Errorf("the last pull is %v, want none to be invented", at)
			}
			s.shutDown()
		},
		"restore after an empty start": func(s *retainingSite) {
			snapshot := s.dir
			s.dir = s.t.TempDir()
			s.boot(0)
			s.shutDown()
			s.copyInto(s.dir, snapshot, "store/pins", "store/blobs")
		},
		"database lost while running": func(s *retainingSite) {
			s.boot(0)
			synctest.Wait()
			s.must(os.Truncate(s.database(), 0))
			s.Hint("not in memory") // One read must find the damage alone. A second would stay on bbolt's mutex, and stop virtual time.
			s.pass(day)
			s.shutDown()
		},
		"corrupt record":  func(s *retainingSite) { s.corrupt(s.pulls[s.tags[0]].UTC().Format(time.RFC3339)) },
		"boot in 1970":    pullWithWrongClock(to1970, 0),
		"a week in 1970":  pullWithWrongClock(to1970, 7*day),
		"ten years ahead": pullWithWrongClock(tenYears, 0),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newRetainingSite(t, 20*day)
				old := s.push()
				s.push()
				s.pass(18 * day)
				s.pull(old)
				s.pass(4 * day)
				s.shutDown()
				whileOff(s)
				s.boot(0)
				s.wantUnusedTagsToExpire()
			})
		})
	}
}

func TestRetentionRemembersPullsForItsWholePeriod(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s := newRetainingSite(t, 200*day)
		old := s.push()
		s.push()
		s.pass(50 * day)
		s.pull(old)
		s.wantUnusedTagsToExpire()
	})
}

func TestOnlyAnEmptyStoreTrustsAClockThatIsAhead(t *testing.T) {
	for _, isEmpty := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newRetainingSite(t, 90*day)
			if !isEmpty {
				s.pull(s.push())
			}
			s.reboot(tenYears)
			s.push()
			if doubt := s.hosted.ClockDoubt(); (doubt == nil) != isEmpty {
				t.Errorf("empty: %t: got %v after a push, want retention to pause only if there are older tags", isEmpty, doubt)
			}
			s.pass(day)
		})
	}
}
