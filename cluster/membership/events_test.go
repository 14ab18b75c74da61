package membership_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// ears records the events that each member received.
type ears struct {
	mu  sync.Mutex
	all map[string][]membership.Event
}

// on makes the member with these options record its events.
func (e *ears) on(o *membership.Options) {
	name := o.Name
	o.Heard = func(_ context.Context, ev membership.Event) {
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.all == nil {
			e.all = map[string][]membership.Event{}
		}
		e.all[name] = append(e.all[name], ev)
	}
}

// of returns how many events about a repository a member received.
func (e *ears) of(name, repo string) (n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, ev := range e.all[name] {
		if ev.Ref.Repo == repo {
			n++
		}
	}
	return n
}

// moved returns an event about a tag of a repository.
func moved(repo string) membership.Event {
	return membership.Event{Kind: membership.Moved, Ref: cache.Ref{Registry: "docker.io", Repo: repo}.Tagged("1"), AsOf: time.Now()}
}

func TestEventsReachAll(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	for _, n := range []int{2, 5, 30} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			inField(t, func(t *testing.T, f *field) {
				var e ears
				f.joinAll(n, e.on)
				f.net.Lose(0.05)
				for _, from := range []string{"m1", "m2"} {
					f.all[from].Tell(moved("from/" + from))
					f.until("all others have heard "+from, exchanged, func() bool { // usually within a second; see exchanged
						for name := range f.all {
							if name != from && e.of(name, "from/"+from) == 0 {
								return false
							}
						}
						return true
					})
				}
				time.Sleep(5 * time.Minute) // members exchange states, but there is nothing new
				for name, m := range f.all {
					for _, from := range []string{"m1", "m2"} {
						if got := e.of(name, "from/"+from); got != 1 && name != from || name == from && got != 0 {
							t.Errorf("%s heard %s %d times", name, from, got)
						}
					}
					if s := m.Stats().Events; s.Dropped+s.Refused > 0 {
						t.Errorf("%s: %+v", name, s)
					}
				}
			})
		})
	}
}

// TestEventsAreHeardLater checks that events reach a member that was cut off, and one that was not running,
// exactly once.
func TestEventsAreHeardLater(t *testing.T) {
	testenv.Slow(t)
	inField(t, func(t *testing.T, f *field) {
		var e ears
		f.joinAll(5, e.on)
		f.net.Cut(addrs(5), addrs(1, 2, 3, 4), false)
		time.Sleep(time.Minute)
		f.all["m1"].Tell(moved("missed"))
		f.all["m5"].Tell(moved("from/m5"))
		time.Sleep(20 * time.Minute)
		if e.of("m5", "missed") != 0 {
			t.Fatal("it heard through the cut")
		}
		f.net.Heal()
		f.until("it hears after the healing", exchanged, func() bool { return e.of("m5", "missed") == 1 })
		f.until("and is heard", exchanged, func() bool {
			return !slices.ContainsFunc([]string{"m1", "m2", "m3", "m4"}, func(name string) bool { return e.of(name, "from/m5") == 0 })
		})
		f.join("m6", 6, e.on)
		f.until("one that was not there hears", exchanged, func() bool { return e.of("m6", "missed") == 1 && e.of("m6", "from/m5") == 1 })
		time.Sleep(10 * time.Minute)
		for name := range f.all {
			if n := e.of(name, "missed"); n > 1 {
				t.Errorf("%s heard it %d times", name, n)
			}
		}
	})
}

// TestLastWord checks that the latest event on a subject is used, whichever member sends it.
func TestLastWord(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var e ears
		f.joinAll(3, e.on)
		for range 3 {
			f.all["m1"].Tell(moved("again"))
			time.Sleep(5 * time.Second)
		}
		if n := e.of("m2", "again"); n != 3 {
			t.Errorf("heard %d times", n)
		}
		f.join("m4", 4, e.on)
		time.Sleep(time.Minute)
		if n := e.of("m4", "again"); n != 1 {
			t.Errorf("a new member heard %d times", n)
		}
	})
}

// TestManyEvents checks that if a member sends too many events at once, none is lost.
func TestManyEvents(t *testing.T) {
	inField(t, func(t *testing.T, f *field) {
		var e ears
		f.joinAll(5, e.on)
		const many = 250
		for i := range many {
			f.all["m1"].Tell(moved(fmt.Sprintf("many/%d", i)))
		}
		f.until("all have heard all", 2*time.Minute, func() bool {
			e.mu.Lock()
			defer e.mu.Unlock()
			for _, name := range []string{"m2", "m3", "m4", "m5"} {
				seen := map[string]bool{}
				for _, ev := range e.all[name] {
					seen[ev.Ref.Repo] = true
				}
				if len(seen) != many {
					return false
				}
			}
			return true
		})
	})
}
