package repo

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
)

// readWhole are the files that may read without a limit.
var readWhole = []struct{ files, why string }{
	{"cache/base/keyed/file.go cmd/tidepool/server/{diskbudget,guard/guard,node/name}.go " +
		"cmd/tidepool/server/feature/{host,buckets/buckets,buckets/stored,forwardproxy/forwardproxy,logins/revocations}.go",
		"tidepool or the kernel wrote the file"},
	{"cmd/tidepool/command/transfer/export_self.go cmd/tidepool/command/run/demo*.go deploy/**", "it reads tidepool itself"},
	{"cache/internal/fetch/memory.go cmd/tidepool/airgap/{manifests,bundle/files,bundle/import_manifests}.go", "the size is checked first"},
}

var (
	wholeRead = regexp.MustCompile(`\b(os\.ReadFile|io\.ReadAll)\(.*`)
	readLimit = regexp.MustCompile(`(Limit|MaxBytes|Section)Reader\(`)
)

// A user who passes a bundle in place of a key must get an error, and not run out of memory.
func TestFilesAreReadWithALimit(t *testing.T) {
	root, checked := os.DirFS(repoRoot), 0
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		isProduct := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") && name[0] != '.' && !matches(testCode, name)
		if err != nil || !isProduct {
			return err
		}
		for _, x := range readWhole {
			if matches(x.files, name) {
				return nil
			}
		}
		text, err := fs.ReadFile(root, name)
		for _, call := range wholeRead.FindAll(text, -1) {
			checked++
			if !readLimit.Match(call) {
				t.Errorf("%s has %s: use textfile.Read, ReadFile or ReadAll", name, call)
			}
		}
		return err
	})
	if err != nil || checked == 0 {
		t.Errorf("%d reads were checked: %v", checked, err)
	}
}
