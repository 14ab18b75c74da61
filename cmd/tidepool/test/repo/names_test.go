package repo

import (
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/bmatcuk/doublestar/v4"
)

// nameRules are the rules about names that have gone wrong when they were copied, with the only files that may contain them.
var nameRules = []struct {
	code       *regexp.Regexp
	files, use string
}{
	{regexp.MustCompile(`(Contains|Index)Any\(.*"(\.:|:\.)"\)`), "cache/content/hosts.go", "content.IsHost or content.CutHost"},
	{regexp.MustCompile(`(index|registry-1)\.docker\.io|registry\.hub\.docker\.com`), "cache/content/hosts.go", "the constants of package content"},
	{regexp.MustCompile(`proxy\.Names\{|\.Candidates\(\)`), "cmd/tidepool/server/{names/*,routes.go,feature/about/setup.go}", "package names"},
}

func TestRulesForNamesAreWrittenOnce(t *testing.T) {
	tree := os.DirFS(repoRoot)
	sources, err := doublestar.Glob(tree, "{cache,cluster,cmd,deploy,metrics,proxy}/**/*.go")
	if err != nil {
		t.Fatal(err)
	}
	uses := make([]int, len(nameRules))
	for _, file := range sources {
		if strings.HasSuffix(file, "_test.go") || matches(testCode, file) {
			continue
		}
		text, err := fs.ReadFile(tree, file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			for i, rule := range nameRules {
				switch isComment := strings.HasPrefix(strings.TrimSpace(line), "//"); {
				case isComment || !rule.code.MatchString(line):
				case matches(rule.files, file):
					uses[i]++
				default:
					t.Errorf("%s should use %s: %s", file, rule.use, strings.TrimSpace(line))
				}
			}
		}
	}
	for i, rule := range nameRules {
		if uses[i] == 0 {
			t.Errorf("%s matches nothing in %s, so it would not find a copy either", rule.code, rule.files)
		}
	}
}
