// Package rig is the harness that the benchmarks share. It runs tidepool as a [Server] or a [Cluster] and other registries as a [Rival],
// puts servers behind a slow [Link], and pulls from them with a [Client].
package rig

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

// Subcommands maps the name of each subcommand to its main function. The one named "" runs when the command line names none.
type Subcommands map[string]func(args []string)

// Main runs the subcommand that the command line selects.
func (s Subcommands) Main() {
	name := ""
	args := os.Args[1:]
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		name = args[0]
		args = args[1:]
	}
	if s[name] == nil {
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(name string) bool { return name == "" })
		fmt.Fprintln(os.Stderr, "the first argument selects a benchmark: expected one of", strings.Join(names, ", "))
		os.Exit(2)
	}
	s[name](args)
}

// RunOnHost runs a benchmark with a temporary directory, and exits if it fails. Unlike netns.Bench, it stays in the host's network.
func RunOnHost(name string, run func(ctx context.Context, dir string) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process immediately
	dir, err := os.MkdirTemp("", name+"-")
	if err == nil {
		err = errors.Join(run(ctx, dir), os.RemoveAll(dir))
	}
	stop()
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}
