// Api guards the promise that a Go program written against a release keeps compiling.
//
//	go run ./.ci/api [-write] [COMMIT…]
//
// It checks that .ci/api.txt lists this module's API, so that every addition shows in review. It then checks that this API includes that of
// each commit. Those are computed from the commits' code, so editing the list cannot hide a break.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

const (
	listFile = ".ci/api.txt"
	header   = "# Everything that other Go programs can use. Update it with: go run ./.ci/api -write"
)

func main() {
	write := flag.Bool("write", false, "update "+listFile)
	flag.Parse()
	if err := run(*write, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(write bool, releases []string) error {
	current, err := load(".")
	if err != nil {
		return err
	}
	problems := []error{checkList(describe(current, nil), write)}
	for _, commit := range releases {
		problems = append(problems, checkRelease(current, commit))
	}
	return errors.Join(problems...)
}

func checkList(current api, write bool) error {
	lines := append([]string{header}, current.lines()...)
	if write {
		return os.WriteFile(listFile, []byte(strings.Join(lines, "\n")+"\n"), 0o644)
	}
	text, err := os.ReadFile(listFile)
	if err != nil {
		return err
	}
	listed := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' || r == '\r' })
	changes := slices.Concat(missing("- ", listed, lines), missing("+ ", lines, listed))
	if len(changes) > 0 {
		return fmt.Errorf("the code differs from %s:\n\t%s\nA released name stays forever, so make new code internal or unexported if you can. "+
			"Otherwise run: go run ./.ci/api -write", listFile, strings.Join(changes, "\n\t"))
	}
	fmt.Printf("%s: %d entries, as in the code\n", listFile, len(current.entries))
	return nil
}

// missing returns the lines that others lacks, each after a prefix.
func missing(prefix string, lines, others []string) (all []string) {
	others = slices.Sorted(slices.Values(others))
	for _, line := range lines {
		if _, found := slices.BinarySearch(others, line); !found {
			all = append(all, prefix+line)
		}
	}
	return all
}

func checkRelease(current module, commit string) error {
	released, err := loadCommit(commit)
	if err != nil {
		return fmt.Errorf("%s: %w", commit, err)
	}
	if broken := breaks(released, current); len(broken) > 0 {
		return fmt.Errorf("programs written against %s would break. Restore these, and mark them as deprecated if they have a successor:\n\t%s",
			commit, strings.Join(broken, "\n\t"))
	}
	fmt.Printf("%s: compatible\n", commit)
	return nil
}

func loadCommit(commit string) (module, error) {
	dir, err := os.MkdirTemp("", "tidepool-api-")
	if err != nil {
		return module{}, err
	}
	defer os.RemoveAll(dir)
	extract := exec.Command("bash", "-o", "pipefail", "-c", `git archive "$0" | tar -x -C "$1"`, commit, dir)
	if out, err := extract.CombinedOutput(); err != nil {
		return module{}, fmt.Errorf("%w: %s", err, out)
	}
	return load(dir)
}
