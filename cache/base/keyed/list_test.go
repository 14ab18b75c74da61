package keyed

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// count is an entry of which the greater one counts.
type count struct {
	Name string
	N    int
}

func (c count) Key() string             { return c.Name }
func (c count) Merge(other count) count { return count{c.Name, max(c.N, other.N)} }

func (c count) Check() error {
	if c.Name == "" {
		return errors.New("no name")
	}
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantSame(t *testing.T, path string, entries ...count) {
	t.Helper()
	l, err := Open[count](path, nil)
	must(t, err)
	want, _ := Open[count]("", nil)
	_, _ = want.Merge(entries...)
	if l.Version().Sum != want.Version().Sum {
		t.Errorf("the file has %v, want %v", l.All(), entries)
	}
}

func TestOnlyWhatCountsIsAChange(t *testing.T) {
	path, observed := filepath.Join(t.TempDir(), "list"), 0
	l, err := Open(path, func(changed []count) { observed += len(changed) })
	must(t, err)
	if isNew, err := l.Add(count{"a", 2}, count{}, count{"b", 1}); !isNew || err == nil {
		t.Errorf("with an entry without a name: %v, %v", isNew, err)
	}
	before := l.Change()
	if isNew, _ := l.Add(count{"a", 1}, count{"b", 1}); isNew {
		t.Error("what is outdated is new")
	}
	_, _ = l.Add(count{"a", 3})
	if changed, _ := l.Since(before); len(changed) != 1 || changed[0] != (count{"a", 3}) || observed != 3 {
		t.Errorf("changed: %v; %d observed", changed, observed)
	}
	wantSame(t, path, count{"b", 1}, count{"a", 3})
}

func TestDamagedLinesCostOnlyThemselves(t *testing.T) {
	for _, damage := range []string{"rubbish\n", `{"Name":"c","N`, "{}\n", "\x00\x00\x00"} {
		path, text := filepath.Join(t.TempDir(), "list"), `{"Name":"a","N":1}`+"\n"+damage
		must(t, os.WriteFile(path, []byte(text), 0o600))
		l, err := Open[count](path, nil)
		if kept, _ := os.ReadFile(path + ".damaged"); err == nil || !strings.Contains(err.Error(), "line 2") || string(kept) != text {
			t.Errorf("%q: %v; kept %q", damage, err, kept)
		}
		_, err = l.Add(count{"b", 1})
		must(t, err)
		wantSame(t, path, count{"a", 1}, count{"b", 1})
	}
}

func TestNothingIsAppendedToAnUnfinishedLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	must(t, os.WriteFile(path, []byte(`{"Name":"a","N":1}`), 0o600))
	l, _ := Open[count](path, nil)
	_, _ = l.Add(count{"b", 1})
	wantSame(t, path, count{"a", 1}, count{"b", 1})
}

func TestAFileThatCannotBeReadIsNotReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	must(t, os.Symlink("list", path)) // which a rename would replace
	l, err := Open[count](path, nil)
	if _, unsaved := l.Add(count{"b", 1}); err == nil || unsaved == nil || l.Len() != 1 {
		t.Fatalf("%v; %v; %d entries", err, unsaved, l.Len())
	}
	if _, err := os.Readlink(path); err != nil {
		t.Fatal(err)
	}
	must(t, os.Remove(path))
	must(t, os.WriteFile(path, []byte(`{"Name":"a","N":1}`+"\n"), 0o600))
	must(t, l.Save())
	wantSame(t, path, count{"a", 1}, count{"b", 1})
}

func TestAFileWithMostlyOutdatedLinesIsWrittenAnew(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	must(t, os.WriteFile(path, []byte(strings.Repeat(`{"Name":"a","N":1}`+"\n", 2*spareLines)), 0o600))
	l, _ := Open[count](path, nil)
	_, _ = l.Add(count{"a", 2})
	if text, _ := os.ReadFile(path); string(text) != `{"Name":"a","N":2}`+"\n" {
		t.Errorf("the file has %d bytes", len(text))
	}
}

func TestALargeFileIsTrimmedWhileItIsReadAndThenCompacted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "list")
	l, _ := Open[count](path, nil)
	for i := range 3*batchLines + 5 {
		_, _ = l.Merge(count{strconv.Itoa(i), i})
	}
	must(t, l.Save())
	l, err := OpenTrimmed(path, nil, func(l *List[count]) {
		if l.Len() > batchLines+1 {
			t.Errorf("%d entries are in memory, want one batch at most", l.Len())
		}
		for _, c := range l.All() {
			l.ForgetIf(c.Name, func(c count) bool { return c.N != 7 })
		}
	})
	must(t, err)
	must(t, l.Save())
	wantSame(t, path, count{"7", 7})
}
