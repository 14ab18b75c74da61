package command

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// manual returns the text of every page of the manual, by its path.
func manual(t *testing.T) map[string]string {
	pages := repositoryFiles(t, ".md")
	if len(pages) < 15 {
		t.Fatalf("%d pages found", len(pages))
	}
	return pages
}

// repositoryFiles returns the text of the files with some extensions, by their paths.
func repositoryFiles(t *testing.T, extensions ...string) map[string]string {
	files := map[string]string{}
	err := filepath.WalkDir(repoRoot, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
		case slices.Contains([]string{".git", "dist", "node_modules", "testdata"}, entry.Name()) && entry.IsDir():
			return fs.SkipDir
		case slices.Contains(extensions, filepath.Ext(name)):
			var text []byte
			text, err = os.ReadFile(name)
			files[name] = string(text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// layout is what may differ: comments and spaces.
var layout = regexp.MustCompile(`(?m)(^|\s)#.*$|\s`)

// TestManualClientFiles compares the clients' files in the manual with those that the program writes.
func TestManualClientFiles(t *testing.T) {
	t.Setenv("TIDEPOOL_ADMIN", "off") // or setup would ask a server of this machine for its imports
	shown := map[string]string{}
	for _, e := range examples(t, "json", "toml", "yaml") {
		if e.page == "docs/clients.md" && e.section != "Other clients" {
			shown[layout.ReplaceAllString(e.text, "")] = e.text
		}
	}
	if len(shown) != 4 {
		t.Errorf("%d files found", len(shown))
	}
	for _, client := range []string{"docker", "containerd --registry ghcr.io", "podman --registry docker.io", "k3s --registry docker.io --address tidepool.corp:5000"} {
		code, out, errs := says(t.Context(), append([]string{"setup"}, strings.Fields(client)...)...)
		if code != 0 {
			t.Errorf("%s: %s", client, errs)
		}
		written := layout.ReplaceAllString(out, "")
		maps.DeleteFunc(shown, func(text, _ string) bool { return strings.Contains(written, text) })
	}
	for _, text := range shown {
		t.Errorf("tidepool setup writes this for no client:\n%s", text)
	}
}

var (
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	noAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// TestManualLinks checks that every link to a file, and to a heading in it, leads somewhere.
func TestManualLinks(t *testing.T) {
	testenv.Slow(t)
	pages := manual(t)
	anchors := map[string][]string{}
	for name, text := range pages {
		for _, h := range heading.FindAllStringSubmatch(text, -1) {
			anchors[name] = append(anchors[name], strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
		}
	}
	for name, text := range pages {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			file, anchor, _ := strings.Cut(m[1], "#")
			target := name
			if file != "" {
				target = filepath.Join(filepath.Dir(name), file)
			}
			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s: %v", name, err)
				continue
			}
			if anchor != "" && !slices.Contains(anchors[target], anchor) {
				t.Errorf("%s: %s has no heading %s", name, target, anchor)
			}
		}
	}
	for name, text := range repositoryFiles(t, ".go", ".js", ".json", ".yaml", ".tpl", ".txt", ".sh", ".service") {
		for _, m := range pageInSource.FindAllStringSubmatch(text, -1) {
			headings, isPage := anchors[filepath.Join(repoRoot, m[1])]
			if !isPage || m[2] != "" && !slices.Contains(headings, m[2]) {
				t.Errorf("%s mentions %s, which the manual lacks", name, m[0])
			}
		}
	}
}

// pageInSource matches how messages, alerts, comments and the web UI mention a page. That of another project is written as a URL.
var pageInSource = regexp.MustCompile(`(?:[\s("']|tidepool/(?:blob/main/)?)(docs/[\w/-]+\.md)(?:#([\w-]+))?`)

var testCommand = regexp.MustCompile(`(TIDEPOOL_LONG=1 )?go test (?:-v )?-run '?(\w+)\$?'? \./([\w/]+)`)

// TestManualTests checks that every test that the manual names is there, and runs as the manual says.
func TestManualTests(t *testing.T) {
	found := 0
	for name, text := range manual(t) {
		for _, m := range testCommand.FindAllStringSubmatch(text, -1) {
			found++
			body := testBody(t, filepath.Join(repoRoot, m[3]), m[2])
			if body == "" {
				t.Errorf("%s: %q: there is no such test", name, m[0])
			}
			if m[1] == "" && strings.Contains(body, "NeedsLong(t)") {
				t.Errorf("%s: %q: it is skipped without TIDEPOOL_LONG=1", name, m[0])
			}
		}
	}
	if found < 10 {
		t.Errorf("only %d commands found", found)
	}
}

// testBody returns the source of a test in a directory; empty: there is none.
func testBody(t *testing.T, dir, name string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if _, body, ok := strings.Cut(string(source), "\nfunc "+name+"("); ok {
			body, _, _ = strings.Cut(body, "\n}\n")
			return body
		}
	}
	return ""
}
