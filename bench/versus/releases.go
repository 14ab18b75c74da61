package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// releaseRows are the default loads of -against.
var releaseRows = []string{"docker", "containerd", "requests", "members", "tags", "large", "latency",
	"hot", "hits", "hits-churn", "cold", "chain", "cluster", "full", "idle"}

// release returns the contestant for a tidepool binary or a git revision.
func release(ctx context.Context, name string) (target, error) {
	binary, err := filepath.Abs(name)
	if info, missing := os.Stat(name); missing != nil || info.IsDir() {
		binary, err = buildRevision(ctx, name)
	}
	c := contestants[0]
	c.name = name
	c.binary = binary
	return c, err
}

// buildRevision builds a revision once, into dist/. The benchmark finds it there after it has restarted itself without a network.
func buildRevision(ctx context.Context, revision string) (string, error) {
	out, err := exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel", "--verify", "--end-of-options", revision+"^{commit}").Output()
	if err != nil {
		return "", fmt.Errorf("-against: %q is neither a file nor a revision of this checkout: %w", revision, err)
	}
	root, commit, _ := strings.Cut(strings.TrimSpace(string(out)), "\n")
	binary := filepath.Join(root, "dist", "tidepool-"+commit)
	if exists(binary) {
		return binary, nil
	}
	fmt.Fprintln(os.Stderr, "building", revision)
	dir, err := os.MkdirTemp("", "versus-source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	for _, line := range [][]string{
		{"git", "-C", root, "archive", "-o", filepath.Join(dir, "source.tar"), commit},
		{"tar", "-xf", "source.tar"},
		{"env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-o", binary, "./cmd/tidepool"},
	} {
		cmd := exec.CommandContext(ctx, line[0], line[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("building %s: %w\n%s", revision, err, out)
		}
	}
	return binary, nil
}
