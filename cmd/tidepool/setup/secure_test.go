package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/deploy"
)

// A server that speaks TLS is written so into each client's file, with nothing that lets it do without, and goes out of
// the file as another does; one that came to speak it takes the place of what was there.
func TestSecureServer(t *testing.T) {
	const at = "https://tidepool.corp:5000"
	for name := range next {
		for _, fallback := range []bool{false, true} {
			root := t.TempDir()
			file := filepath.Join(root, fileOf(name))
			read := func() string {
				b, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				return string(b)
			}
			for i, to := range []string{"tidepool.corp:5000", at, at} {
				d, err := Write(root, name, deploy.Server{Address: to, Fallback: fallback})
				if err != nil {
					t.Fatal(err)
				}
				if want := []Change{Created, Updated, Unchanged}[i]; d.Change != want {
					t.Errorf("%s, to %s: %s, want %s", name, to, d.Change, want)
				}
			}
			text := read()
			for _, not := range []string{"http://", "insecure", "http = true"} {
				if strings.Contains(text, not) {
					t.Errorf("%s has %q:\n%s", name, not, text)
				}
			}
			if strings.Contains(text, "://") != strings.Contains(text, at) || !strings.Contains(text, "tidepool.corp:5000") {
				t.Errorf("%s:\n%s", name, text)
			}
			if d, err := Undo(root, name); err != nil || d.Change != Removed {
				t.Errorf("%s: %s %v", name, d.Change, err)
			}
		}
	}
	for _, name := range deploy.Clients() {
		hints, snippet := deploy.Client(name, deploy.Server{Address: at})
		if strings.Contains(hints+snippet, "http://tidepool") || strings.Contains(snippet, "--plain-http") || strings.Contains(hints+snippet, "https://https") {
			t.Errorf("%s: %s%s", name, hints, snippet)
		}
	}
}

// Podman takes the first of two tables with one prefix, so those for an earlier address must go even if they have no record.
func TestNewAddressReplacesPastedTables(t *testing.T) {
	const theirs = "[[registry]]\nprefix = \"old.corp\"\nlocation = \"mirror.corp/old.corp\"\n\n"
	for _, earlier := range []deploy.Server{{Address: "https://old.corp:5000"}, {Address: "old.corp:5000", Fallback: true}} {
		root := t.TempDir()
		file := put(t, root, fileOf("podman"), theirs+deploy.Files("podman", earlier)[0].Text)
		to := deploy.Server{Address: "https://new.corp:5000", Registries: []string{"docker.io"}}
		for _, change := range []Change{Added, Unchanged} {
			does(t, change)(Write(root, "podman", to))
		}
		if got, err := os.ReadFile(file); err != nil || string(got) != theirs+mark+deploy.Files("podman", to)[0].Text {
			t.Errorf("after %s: %v\n%s", earlier.URL(), err, got)
		}
	}
}
