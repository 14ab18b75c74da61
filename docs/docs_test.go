package docs

import (
	"io/fs"
	"strings"
	"testing"
)

// pages returns the text of the manual by file name.
func pages(t *testing.T) map[string]string {
	t.Helper()
	entries, err := fs.ReadDir(Pages, ".")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, entry := range entries {
		text, err := Pages.ReadFile(entry.Name())
		if err != nil {
			t.Fatal(err)
		}
		all[entry.Name()] = string(text)
	}
	return all
}

// TestIndex checks that every page can be reached from the index.
func TestIndex(t *testing.T) {
	all := pages(t)
	for name := range all {
		if name != "README.md" && !strings.Contains(all["README.md"], "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
}
