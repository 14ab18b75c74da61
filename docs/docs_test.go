package docs

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"
)

func TestEveryPageIsEmbeddedAndInTheIndex(t *testing.T) {
	index, err := Pages.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(os.DirFS("."), ".", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) != ".md" || name == "README.md" {
			return err
		}
		if _, err := fs.Stat(Pages, name); err != nil {
			t.Errorf("docs.go does not embed %s", name)
		}
		if !strings.Contains(string(index), "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
