package accounts_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

func TestRemovalRevokesOnlyThatEntry(t *testing.T) {
	t.Parallel()
	hash := bcrypted(t, "secret")
	file := "ann:" + hash + ":Ann from QA\nbob:" + hash + "\n"
	after, _, err := accounts.RemoveUser([]byte(file), "ann")
	if err != nil || strings.Count(string(after), hash) != 1 {
		t.Fatalf("%v; the file is\n%s", err, after)
	}
	for name, c := range map[string]struct {
		comments, users string
		revoked         []string
	}{
		"the same file":       {string(after), file, []string{"ann"}},
		"without the remark":  {string(after), "ann:" + hash, []string{"ann"}},
		"Windows line breaks": {strings.ReplaceAll(string(after), "\n", "\r\n"), file, []string{"ann"}},
		"a new hash":          {string(after), "ann:" + bcrypted(t, "secret"), nil},
		"a truncated comment": {string(after[:len(after)-2]), file, nil},
	} {
		revocations := accounts.Revocations([]byte(c.comments))
		users, _ := accounts.ParseUsers([]byte(c.users))
		rest, revoked := users.Without(func(checksum string) bool { return revocations[checksum] })
		if !slices.Equal(revoked, c.revoked) || rest.Check("ann", "secret") != (c.revoked == nil) || users.Version("ann") == "" {
			t.Errorf("%s: %v are revoked, want %v", name, revoked, c.revoked)
		}
	}
}

func TestHasPassword(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 72)
	file := []byte("ann:" + bcrypted(t, long) + "\n")
	removed, _, _ := accounts.RemoveUser(file, "ann")
	never, always := func(string) bool { return false }, func(string) bool { return true }
	if !accounts.HasPassword(file, "ann", long, never) {
		t.Error("the current password is not recognized")
	}
	for name, has := range map[string]bool{
		"another password":     accounts.HasPassword(file, "ann", "y", never),
		"a longer password":    accounts.HasPassword(file, "ann", long+"x", never),
		"another user":         accounts.HasPassword(file, "bob", long, never),
		"revoked in the file":  accounts.HasPassword(append(removed, file...), "ann", long, never),
		"revoked by the other": accounts.HasPassword(file, "ann", long, always),
	} {
		if has {
			t.Errorf("%s counts as the current password", name)
		}
	}
}

func TestChecksumIgnoresOrderAndComments(t *testing.T) {
	t.Parallel()
	checksum := func(text string) string {
		groups, _ := accounts.ParseGroups([]byte(text))
		return groups.Checksum()
	}
	if want := checksum("dev: ann bob\nops: ann"); checksum("# ours\nops: ann\ndev: bob, ann") != want || checksum("dev: ann bob") == want {
		t.Error("want the checksum to follow the memberships alone")
	}
}
