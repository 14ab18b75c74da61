package cache

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

const day = 24 * time.Hour

// agedTag is a tag that has a rule. Its registry names another image from time to time.
type agedTag struct {
	t        *testing.T
	registry *fakeRegistry
	rule     *AdmitRule
	member   *Cache
	since    map[Digest]time.Time // when each digest was pushed
	bad      map[Digest]bool

	pulls, badPulls, refused int
	served                   time.Duration // the ages of all that was served
}

func (x *agedTag) open(dir string) *Cache {
	rules := func(Ref) *AdmitRule { return x.rule }
	c := mustOpen(x.t, x.registry, Options{Dir: dir, ScrubRate: -1, Admit: rules, FS: steadyDisk{}})
	c.BeginRules("", rules)
	return c
}

// lose has another member take the place of the first one, whose disk is lost. It has learned what that one knew.
func (x *agedTag) lose() {
	other := x.open(x.t.TempDir())
	records, _ := x.member.AdmissionList().Since(0)
	other.AddAdmissions(records...)
	mustClose(x.t, x.member)
	x.member = other
}

func (x *agedTag) restart() {
	mustClose(x.t, x.member)
	x.member = x.open(x.member.o.Dir)
}

// push has the tag name an image.
func (x *agedTag) push(n int, bad bool) {
	d := Sum(manifestOf(n))
	x.registry.addTag("docker.io", "library/a", "1", manifestOf(n))
	if _, again := x.since[d]; !again {
		x.since[d] = time.Now()
	}
	x.bad[d] = bad
}

// pull pulls the tag, as clients do: they ask for its digest, and then for that.
func (x *agedTag) pull() {
	x.t.Helper()
	tag := Ref{Registry: "docker.io", Repo: "library/a", Kind: KindManifest, Tag: "1"}
	c := x.member
	found, err := c.Stat(x.t.Context(), tag)
	if err == nil {
		_, _, err = readTag(x.t, c, tag.At(found.Digest))
	}
	x.pulls++
	switch {
	case errors.Is(err, content.ErrNew):
		x.refused++
		return
	case err != nil:
		x.t.Fatal(err)
	}
	x.served += time.Since(x.since[found.Digest])
	if x.bad[found.Digest] {
		x.badPulls++
	}
}

// TestAgeOfImages checks which images a tag gives whose registry moves it, and that neither restarts nor the loss of the member that
// knows the tag change that.
func TestAgeOfImages(t *testing.T) {
	testenv.Slow(t)
	hourly := time.Hour
	none := func(int) bool { return false }
	for _, one := range []struct {
		name        string
		days        int
		moves       time.Duration
		every       time.Duration // a pull
		first       time.Duration // the first one
		bad         func(hour int) bool
		refuse      bool
		badPulls    int
		refused     int
		least, most time.Duration // mean age of what is served
	}{
		{name: "moves each day", days: 20, moves: day, every: hourly, bad: none, least: 3 * day, most: 4 * day},
		{name: "harmful for 10 hours, moves each day", days: 20, moves: day, every: hourly,
			bad: func(h int) bool { return h >= 14*24 && h < 14*24+10 }, least: 3 * day, most: 4 * day},
		{name: "harmful for 30 hours, moves each week", days: 42, moves: 7 * day, every: hourly,
			bad: func(h int) bool { return h >= 28*24 && h < 28*24+30 }, badPulls: 30, least: 3 * day, most: 7 * day},
		{name: "first pull during an attack", days: 12, moves: 100 * day, every: hourly, first: 5 * time.Hour,
			bad: func(h int) bool { return h < 10 }, badPulls: 5, most: 20 * day},
		{name: "first pull during an attack, refused", days: 12, moves: 100 * day, every: hourly, first: 5 * time.Hour, refuse: true,
			bad: func(h int) bool { return h < 10 }, refused: 77, most: 20 * day},
		{name: "one pull a month, moves each week", days: 95, moves: 7 * day, every: 30 * day, bad: none, least: 3 * day, most: 10 * day},
	} {
		t.Run(one.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, one.days <= 12)
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				x := &agedTag{t: t, registry: newFakeRegistry(), rule: &AdmitRule{Name: "a", Age: 3 * day, Refuse: one.refuse},
					since: map[Digest]time.Time{}, bad: map[Digest]bool{}}
				x.member = x.open(t.TempDir())
				image := 0
				for hour := range one.days * 24 {
					now := time.Duration(hour) * time.Hour
					next := int(now/one.moves)*2 + 2
					if one.bad(hour) {
						next = -1
						if image != next {
							x.push(next, true)
							image = next
						}
					} else if wasBad := image == -1; wasBad || image < next {
						if wasBad {
							next++ // the image is built again
						}
						x.push(next, false)
						image = next
					}
					if now >= one.first && (now-one.first)%one.every == 0 {
						x.pull()
					}
					time.Sleep(time.Hour)
					if hour == one.days*12 {
						x.lose()
					} else if hour%(9*24) == 7 {
						x.restart()
					}
				}
				mustClose(t, x.member)
				mean := x.served / time.Duration(max(1, x.pulls-x.refused))
				t.Logf("%d pulls, %d harmful, %d refused, mean age %v", x.pulls, x.badPulls, x.refused, mean)
				if x.badPulls != one.badPulls || x.refused != one.refused || mean < one.least || mean > one.most {
					t.Errorf("want %d harmful, %d refused, mean age %v to %v", one.badPulls, one.refused, one.least, one.most)
				}
			})
		})
	}
}
