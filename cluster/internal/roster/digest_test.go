package roster

import (
	"fmt"
	"testing"
)

func TestOnlyDifferingRecordsAreSent(t *testing.T) {
	all := met("ab", 2)
	a, b := all[0], all[1]
	for i := range 1000 {
		x := Record{ID: ID{fmt.Sprint("node-", i), "disk"}, Version: 1, Copies: 2}
		a.Merge(x)
		b.Merge(x)
	}
	newcomer := Record{ID: ID{"newcomer", "disk"}, Version: 1, Copies: 2}
	for what, change := range map[string]func(){
		"a new version":               func() { a.Update(func(*Record) {}) },
		"a loss":                      func() { a.Lose(ID{"node-7", "disk"}, 1) },
		"a member that came and went": func() { a.Merge(newcomer); a.Lose(newcomer.ID, 1) },
	} {
		change()
		sent := a.Differing(b.Digest())
		if b.Merge(sent...); len(sent) == 0 || len(sent) > 50 || a.Digest() != b.Digest() || a.Sum() != b.Sum() {
			t.Errorf("after %s, %d records were sent, want up to 50 that make the rosters equal", what, len(sent))
		}
	}
	if n := len(a.Differing(Digest{})); n != len(a.Records()) {
		t.Errorf("a member without a digest gets %d records, want all", n)
	}
}
