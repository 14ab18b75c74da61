package permission

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var (
	repo  = content.Ref{Registry: "reg.test", Repo: "app"}.Repository()
	alice = []Identity{Hashed("a", "1"), Hashed("b", "2")}
)

func second(n int) time.Time { return time.Unix(int64(n), 0) }

func openIn(dir string) (*Store, error) {
	return OpenStore(filepath.Join(dir, "shared"), filepath.Join(dir, "local"), func(Record) {})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantPermitted(t *testing.T, s *Store, when string, want bool) {
	t.Helper()
	if _, got := s.Permitted(repo, alice); got != want {
		t.Errorf("%s: permitted: %t, want %t", when, got, want)
	}
}

func TestDeletedTagEndsPermissionOnlyOnce(t *testing.T) {
	s, err := openIn(t.TempDir())
	must(t, err)
	tag := repo.Tagged("1")
	s.Add(alice, Grant(repo, second(1), nil), Grant(tag, second(1), []byte("digest")), Denial(repo.Tagged("typo"), second(2)))
	wantPermitted(t, s, "after a 404 for an unknown tag", true)
	s.Add(alice[1:], Denial(tag, second(3)))
	wantPermitted(t, s, "after a 404 for a known tag, under another salt", false)
	s.Add(alice, Grant(repo, second(4), nil))
	s.Add(alice, Denial(tag, second(5)))
	wantPermitted(t, s, "after a new grant and the same 404", true)
}

func TestCorruptDenialDoesNotRestorePermission(t *testing.T) {
	dir := t.TempDir()
	s, err := openIn(dir)
	must(t, err)
	for _, r := range []Record{Grant(repo, second(1), nil), Denial(repo, second(2))} {
		s.Add(alice, r)
		must(t, s.Shared.Save())
	}
	path := filepath.Join(dir, "shared")
	text, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, bytes.ReplaceAll(text, []byte(`"denied"`), nil), 0o600))
	for start := range 2 {
		s, err = openIn(dir)
		if (err != nil) != (start == 0) {
			t.Errorf("start %d: got %v, want an error at the first start only", start, err)
		}
		wantPermitted(t, s, fmt.Sprint("start ", start), false)
	}
}

func TestDeniedStrangersAreLimitedAndDisplaceNoGrant(t *testing.T) {
	s, err := openIn(t.TempDir())
	must(t, err)
	s.Add(alice, Grant(repo, second(1), nil))
	for i := range limits[deniedKnown] + 10 {
		s.Add([]Identity{Hashed("a", fmt.Sprint("stranger", i))}, Denial(repo, second(2+i)))
	}
	must(t, s.Prune(func(string, time.Time) bool { return false }))
	wantPermitted(t, s, "after pruning", true)
	if got, want := s.Shared.Len(), limits[deniedKnown]+1; got != want {
		t.Errorf("%d records are left, want %d", got, want)
	}
}
