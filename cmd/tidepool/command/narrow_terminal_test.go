package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// A terminal breaks a longer line inside a word.
func TestHelpAndVerifyFitEightyColumns(t *testing.T) {
	t.Parallel()
	const width = 80
	source := origintest.New()
	source.PutImage("docker.io/library/app", "1", origintest.Spec{})
	bundle := filepath.Join(t.TempDir(), "app.tar")
	key := (&airGap{t: t, dir: t.TempDir()}).newKey("site")
	succeeds(t, "export", "--from", origintest.Serve(t, source).URL, "-o", bundle, "app:1", "--sign-key", key, "--config", os.DevNull)
	lines := [][]string{{"help"}, {"verify", bundle}}
	for _, cmd := range rootCmd().Commands() {
		lines = append(lines, []string{"help", cmd.Name()})
		for _, child := range cmd.Commands() {
			lines = append(lines, []string{"help", cmd.Name(), child.Name()})
		}
	}
	for _, topic := range cli.HelpTopics {
		lines = append(lines, []string{"help", topic.Name})
	}
	for _, line := range lines {
		var screen strings.Builder
		root := rootCmd()
		root.SetArgs(line)
		root.SetOut(cli.Terminal{Writer: &screen, Width: width})
		if err := root.ExecuteContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		for row := range strings.SplitSeq(screen.String(), "\n") {
			hasTemporaryPath := strings.Contains(row, bundle) || strings.Contains(row, os.Getenv("HOME")) // which cannot be wrapped
			if utf8.RuneCountInString(row) > width && !hasTemporaryPath {
				t.Errorf("%q: want at most %d columns in %q", line, width, row)
			}
		}
		text := func(s string) string {
			return strings.Join(slices.DeleteFunc(strings.Fields(s), func(word string) bool { return word == `\` }), "")
		}
		if piped := succeeds(t, line...); text(screen.String()) != text(piped) {
			t.Errorf("%q: a terminal shows\n%s\nwant the same words as in a pipe:\n%s", line, &screen, piped)
		}
	}
}

func TestManualListsTheCommandsWithHere(t *testing.T) {
	_, sentence, _ := strings.Cut(read(t, repoRoot+"docs/cluster.md"), "`--here` limits")
	sentence, _, _ = strings.Cut(sentence, ".")
	for _, cmd := range rootCmd().Commands() {
		if hasFlag, isListed := cmd.Flag("here") != nil, strings.Contains(sentence, "`"+cmd.Name()+"`"); hasFlag != isListed {
			t.Errorf("%s has --here: %v, but cluster.md lists it: %v", cmd.Name(), hasFlag, isListed)
		}
	}
}
