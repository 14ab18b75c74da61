package scenario

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

// accountFleet is a fleet whose members each have their own copy of the files with the users ann and bob, and the token ci.
type accountFleet struct {
	*fleet
	users, tokens []byte   // as they were at the start
	ci            []string // the header with the token
}

func accountFleetTest(t *testing.T, test func(*testing.T, *accountFleet)) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, plain *fleet) {
		tokens, secret, err := accounts.AddToken(nil, accounts.Token{Name: "ci"})
		if err != nil {
			t.Fatal(err)
		}
		f := &accountFleet{plain, []byte(userLine(t, "ann") + userLine(t, "bob")), tokens, []string{"Authorization", "Bearer " + secret}}
		for _, w := range f.members {
			w.reconfigure("open: true", fmt.Sprintf("htpasswd: %s, tokens: %s", write(t, string(f.users)), write(t, string(tokens))))
		}
		test(t, f)
	})
}

// userLine has the password that as sends, with a new salt.
func userLine(t *testing.T, name string) string {
	hash, err := bcrypt.GenerateFromPassword([]byte("pass of "+name), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return name + ":" + string(hash) + "\n"
}

// reconfigure replaces a text in a server's configuration, and reloads it.
func (w *pool) reconfigure(old, replacement string) {
	w.t.Helper()
	w.plan.file = strings.Replace(w.plan.file, old, replacement, 1)
	if _, err := w.Reload(w.configuration()); err != nil {
		w.t.Fatal(err)
	}
}

func (w *pool) usersFile() string  { return w.host.Live().Config.Access.Htpasswd }
func (w *pool) tokensFile() string { return w.host.Live().Config.Access.Tokens }

// edit changes a file, and leaves the members a few seconds to notice.
func (f *fleet) edit(file string, change func([]byte) ([]byte, error)) {
	f.t.Helper()
	if err := accounts.Change(file, change); err != nil {
		f.t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
}

func (f *fleet) overwrite(file string, text []byte) {
	f.edit(file, func([]byte) ([]byte, error) { return text, nil })
}

func (f *fleet) revoke(file, name string, remove func([]byte, string) ([]byte, bool, error)) {
	f.edit(file, func(text []byte) ([]byte, error) {
		text, _, err := remove(text, name)
		return text, err
	})
}

func (w *pool) session(credentials []string) []string {
	w.t.Helper()
	var doc struct{ Token string }
	if a := w.get("/v2/token", credentials...); json.Unmarshal(a.body, &doc) != nil || doc.Token == "" {
		w.t.Fatalf("no session: %v %s", a, a.body)
	}
	return []string{"Authorization", "Bearer " + doc.Token}
}

func wantLogins(t *testing.T, when string, members []*pool, status int, clients ...[]string) {
	t.Helper()
	for _, w := range members {
		for i, credentials := range clients {
			if a := w.get("/v2/", credentials...); a.status != status {
				t.Errorf("%s: client %d gets %v at %s, want %d", when, i, a, w.cluster.Name, status)
			}
		}
	}
}

func TestRevocationEndsAccessAtEveryMember(t *testing.T) {
	accountFleetTest(t, func(t *testing.T, f *accountFleet) {
		edited, other, away := f.members[0], f.members[1], f.members[2]
		revoked := [][]string{as("ann"), other.session(as("ann")), f.ci, other.session(f.ci)}
		wantLogins(t, "at first", f.members, http.StatusOK, revoked...)
		away.close()
		f.revoke(edited.usersFile(), "ann", accounts.RemoveUser)
		f.revoke(edited.tokensFile(), "ci", accounts.RemoveToken)
		wantLogins(t, "after the revocation", f.members[:2], http.StatusUnauthorized, revoked...)

		f.overwrite(edited.usersFile(), f.users)
		f.overwrite(edited.tokensFile(), f.tokens)
		f.connect(&away.plan)
		away.plan.dir = t.TempDir()
		away.open()
		f.awaitReady(away)
		wantLogins(t, "after a restore and a member's return", f.members, http.StatusUnauthorized, revoked...)
		f.restart(false, f.members...)
		wantLogins(t, "after a cold start", f.members, http.StatusUnauthorized, revoked...)
		wantLogins(t, "another user", f.members, http.StatusOK, as("bob"))
		f.settle()
		problem := other.hasProblems("with revoked lines", health.AccessFileInvalid)[0]
		wantTexts(t, fmt.Sprint(problem.Details), "revoked", "(ann)", "(ci)")

		if accounts.HasPassword(f.users, "ann", "pass of ann", logins.SavedRevocations(other.plan.dir)) {
			t.Error("passwd would keep a line that another member has revoked")
		}
		restored := []byte(userLine(t, "ann"))
		for _, w := range f.members {
			f.overwrite(w.usersFile(), restored)
		}
		wantLogins(t, "with the password set again", f.members, http.StatusOK, as("ann"))
		wantLogins(t, "the old session", f.members, http.StatusUnauthorized, revoked[1])
		for _, list := range []string{"revocations", "settings"} {
			text, err := os.ReadFile(filepath.Join(other.plan.dir, list+".jsonl"))
			if err != nil || strings.Contains(string(text), "$2a$") {
				t.Errorf("want a list of %s without hashes, got %s, %v", list, text, err)
			}
		}
	})
}

func TestOtherChangesOfFilesLockNobodyOutElsewhere(t *testing.T) {
	accountFleetTest(t, func(t *testing.T, f *accountFleet) {
		edited, others := f.members[0], f.members[1:]
		clients := [][]string{as("ann"), as("bob"), f.ci, edited.session(as("ann")), edited.session(f.ci)}
		for name, text := range map[string]string{
			"empty":                "",
			"truncated":            string(f.users[:30]),
			"a line removed":       strings.SplitAfter(string(f.users), "\n")[1],
			"a line commented out": "#" + string(f.users),
			"a new hash":           userLine(t, "ann"),
			"binary":               "\x00\x01",
		} {
			f.overwrite(edited.usersFile(), []byte(text))
			f.overwrite(edited.tokensFile(), []byte(text))
			wantLogins(t, name, others, http.StatusOK, clients...)
		}
		f.overwrite(edited.usersFile(), []byte(userLine(t, "ann")+userLine(t, "eve")))
		wantLogins(t, "a new name", others, http.StatusUnauthorized, as("eve"))
		f.revoke(edited.usersFile(), "ann", accounts.RemoveUser)
		wantLogins(t, "another entry of that name revoked", others, http.StatusOK, clients...)
		if err := os.Remove(edited.usersFile()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantLogins(t, "deleted", others, http.StatusOK, clients...)
	})
}
