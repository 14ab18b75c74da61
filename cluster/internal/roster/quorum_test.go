package roster

import (
	"strings"
	"testing"
)

func TestMissingMemberBlocksOnlyWhatItKeeps(t *testing.T) {
	for _, c := range []struct {
		side, keepers, unplaced string
		want                    bool
	}{
		{"abc", "", "", true}, {"abc", "ad", "", true}, {"abc", "de", "", false}, {"abcd", "e", "", false},
		{"ab", "ab", "", false},   // no majority
		{"abc", "", "de", false},  // they may have both copies of anything
		{"abc", "", "e", true},    // the other copy is at a member that responds
		{"abc", "ad", "e", false}, // it may have moved from a to e without a placement
	} {
		all := met("abcde", 2)
		present, keepers := map[ID]bool{}, []Keeper(nil)
		for _, r := range all {
			r.Update(func(own *Record) { own.Placed = !strings.Contains(c.unplaced, own.Name) })
			present[r.self] = strings.Contains(c.side, r.self.Name)
			if strings.Contains(c.keepers, r.self.Name) {
				keepers = append(keepers, r.Self().Keeper())
			}
		}
		meet(all...)
		if got := len(all[0].Blocking(present, keepers...)) == 0; got != c.want {
			t.Errorf("%+v: goes on: %t", c, got)
		}
	}
}

// TestRestoredDirectoryIsAnotherKeeper starts a member from its latest file, and from one that is a generation old.
func TestRestoredDirectoryIsAnotherKeeper(t *testing.T) {
	file := &memoryFile{}
	a, _ := open(file, "a", 2)
	b, _ := open(&memoryFile{}, "b", 2)
	keeper, snapshots := a.Self().Keeper(), map[bool]*memoryFile{}
	for _, isLatest := range []bool{false, true} {
		a.NextGeneration()
		if err := a.Save(); err != nil {
			t.Fatal(err)
		}
		snapshots[isLatest] = &memoryFile{data: file.data}
	}
	meet(a, b)
	for _, isLatest := range []bool{true, false} {
		again, _ := open(snapshots[isLatest], "a", 2)
		meet(again, b)
		if b.IsPresent(keeper) != isLatest || again.IsPresent(keeper) != isLatest {
			t.Errorf("from the latest file: %t; the member is %+v", isLatest, again.Self())
		}
	}
}
