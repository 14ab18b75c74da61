package roster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// memoryFile is a File that cannot be read if err is set.
type memoryFile struct {
	data []byte
	err  error
}

func (f *memoryFile) ReadMembers() ([]byte, error) { return f.data, f.err }
func (f *memoryFile) WriteMembers(b []byte) error  { f.data = b; return nil }

func open(file *memoryFile, name string, copies int) (*Roster, error) {
	r, _, err := Open(file, name, name+":1", func() Record { return Record{Copies: copies} })
	return r, err
}

// met returns the rosters of members that have all met, with one letter for each name.
func met(names string, copies int) (all []*Roster) {
	for _, name := range names {
		r, _ := open(&memoryFile{}, string(name), copies)
		r.Update(func(own *Record) { own.Votes = true })
		all = append(all, r)
	}
	meet(all...)
	return all
}

func meet(all ...*Roster) {
	for range 2 {
		for _, a := range all {
			for _, b := range all {
				a.Merge(b.Records()...)
			}
		}
	}
}

func goesOn(all []*Roster, side string) bool {
	present := map[ID]bool{}
	var one *Roster
	for _, r := range all {
		if strings.Contains(side, r.self.Name) {
			present[r.self], one = true, r
		}
	}
	return len(one.Blocking(present)) == 0
}

func TestWhichSideGoesOn(t *testing.T) {
	for _, c := range []struct {
		members, side string
		copies        int
		want          bool
	}{
		{"abc", "abc", 1, true}, {"abc", "ab", 1, false}, {"abc", "bc", 2, true}, {"abc", "a", 2, false},
		{"ab", "a", 2, true}, {"ab", "b", 2, false}, {"ab", "a", 1, false},
		{"abcd", "ab", 2, false}, {"abcd", "ad", 3, true}, {"abcd", "bc", 3, false}, {"abc", "a", 3, false}, {"abcde", "cde", 3, true},
	} {
		if got := goesOn(met(c.members, c.copies), c.side); got != c.want {
			t.Errorf("%s of %s with %d copies goes on: %t", c.side, c.members, c.copies, got)
		}
	}
}

// TestNeverTwoSides checks that two sides of a partition never both go on, whoever has a vote and however many copies they have.
func TestNeverTwoSides(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		names := "abcdef"[:2+random.IntN(5)]
		all, sides := met(names, 1), [2]string{}
		for i, r := range all {
			r.Update(func(own *Record) { own.Votes, own.Copies = random.IntN(4) > 0, 1+random.IntN(5) })
			side := map[bool]int{true: i, false: random.IntN(2)}[i < 2]
			sides[side] += r.self.Name
		}
		meet(all...)
		if goesOn(all, sides[0]) && goesOn(all, sides[1]) {
			t.Fatalf("%q go on: %+v", sides, all[0].Records())
		}
	}
}

// TestLostMemberComesBack checks that all members learn that it was apart, also if it has changed its record meanwhile.
func TestLostMemberComesBack(t *testing.T) {
	for _, changed := range []bool{false, true} {
		all := met("abc", 2)
		a, c := all[0], all[2]
		a.Silent("c")
		version, epoch := c.Self().Version, c.Epoch()
		if !a.Lose(c.self, version) || len(a.Missing()) > 0 || !a.IsAbsent("c") {
			t.Fatalf("it is not lost: %+v", a.Records())
		}
		if changed {
			c.Update(func(own *Record) { own.Copies = 1 })
		}
		meet(all...)
		for _, r := range all {
			if _, was := r.Apart(c.self); !was || r.IsAbsent("c") || r.Sum() != a.Sum() || r.Lose(c.self, version) {
				t.Errorf("changed: %t; %s has %+v", changed, r.self.Name, r.Records())
			}
		}
		if c.Epoch() == epoch {
			t.Error("its claims still count")
		}
	}
}

func TestIdentityOfDirectory(t *testing.T) {
	file := &memoryFile{}
	first, _ := open(file, "a", 2)
	first.Update(func(own *Record) { own.Votes, own.Left = true, time.Now() })
	if err := first.Save(); err != nil {
		t.Fatal(err)
	}
	saved := string(file.data)
	if again, err := open(file, "a", 2); err != nil || again.self != first.self || again.Self().IsGone() || again.Self().Votes {
		t.Errorf("after a restart: %+v, %v", again.Self(), err)
	}
	if copied, _ := open(file, "b", 2); copied.self.Disk == first.self.Disk {
		t.Error("a member with a copy of the directory has the same identity")
	}
	file.err = errors.New("the disk is away")
	if unread, err := open(file, "a", 2); err == nil || unread.self == first.self || unread.Save() != nil || string(file.data) != saved {
		t.Errorf("a file that cannot be read: %v, now %s", err, file.data)
	}
	if damaged, err := open(&memoryFile{data: []byte(saved[:40])}, "a", 2); err == nil || damaged.self == first.self {
		t.Errorf("a damaged file: %v", err)
	}
}

func TestFileWithRecordsFromBeforePlacementsIsMigratedOnce(t *testing.T) {
	const earlier = `{"self": {"name": "a", "disk": "1"}, "members": [
		{"name": "a", "disk": "1", "version": 3, "copies": 2, "votes": true, "protocol": 1, "placed": true},
		{"name": "b", "disk": "1", "version": 3, "copies": 2, "votes": true, "protocol": 1, "placed": true},
		{"name": "c", "disk": "1", "version": 3, "copies": 2, "votes": true%s}]}`
	for more, staysPlaced := range map[string]bool{"": false, `, "left": "2026-01-01T00:00:00Z"`: true, `, "protocol": 1`: true} {
		file := &memoryFile{data: fmt.Appendf(nil, earlier, more)}
		r, err := open(file, "a", 2)
		if b, _ := r.Get(ID{"b", "1"}); err != nil || r.self.Disk != "1" || r.Self().Placed != staysPlaced || b.Placed != staysPlaced {
			t.Errorf("with %q: got %+v and %v, want placed: %t", more, r.Records(), err, staysPlaced)
		}
		r.Update(func(own *Record) { own.Placed = true })
		if err := r.Save(); err != nil || strings.Count(string(file.data), `"protocol": 1`) != 3 {
			t.Errorf("with %q: saved %s (%v), want the protocol in each record", more, file.data, err)
		}
		if again, _ := open(file, "a", 2); !again.Self().Placed {
			t.Errorf("with %q: the file was migrated again", more)
		}
	}
}

// Conflicts are looked for from the beginning of the span, so the latest member to notice an absence must not shorten it.
func TestAbsenceCountsFromItsFirstNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := met("abc", 2)
		c, began := all[2], time.Now()
		for _, r := range all[:2] {
			r.Lose(c.self, c.Self().Version)
			time.Sleep(time.Minute)
		}
		c.Merge(all[0].Records()...)
		all[1].Merge(c.Self())
		meet(all...)
		for _, r := range all {
			if since, was := r.Apart(c.self); !was || !since.Equal(began) || r.Digest() != c.Digest() {
				t.Errorf("%s has %+v, want c apart since %v", r.self.Name, r.Records(), began)
			}
		}
	})
}
