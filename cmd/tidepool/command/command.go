// Package command assembles tidepool's command line from its subpackages, one for each group that help shows. Its tests run whole command
// lines, and share one test binary because each of them has to link the server.
package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/help"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/manage"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/monitor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/run"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/security"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// The exit codes. A second signal ends the process at once with 128 and its number.
const (
	failed     = 1 // what was asked for could not be done
	misused    = 2 // by wrong flags, arguments or configuration
	partlyDone = 3 // some of it could not be done
)

// Main runs the command in os.Args and exits the process. version, unless it is empty, replaces the version in the source.
func Main(version string) {
	cli.Version = version
	ctx := untilSignal(context.Background())
	os.Exit(execute(ctx, os.Args[1:], os.Stderr))
}

// execute runs a command line and returns its exit code. Errors are printed here only.
func execute(ctx context.Context, args []string, stderr io.Writer) int {
	root := rootCmd()
	began := false
	root.PersistentPreRun = func(*cobra.Command, []string) { began = true }
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	stderr = cli.Escaping{To: stderr}
	switch {
	case err == nil:
		return 0
	case !began:
		fmt.Fprintf(stderr, "tidepool: %v\nsee %s --help\n", err, cmd.CommandPath())
		return misused
	default:
		fmt.Fprintf(stderr, "tidepool: %s\n", cli.ErrorText(err))
		return codeOf(err)
	}
}

// codeOf returns the exit code for an error.
func codeOf(err error) int {
	switch {
	case errors.As(err, new(config.Faults)), errors.As(err, new(cli.UsageError)), errors.As(err, new(config.UnusableError)):
		return misused
	case errors.As(err, new(cli.PartialError)):
		return partlyDone
	}
	return failed
}

func rootCmd() *cobra.Command {
	root := &cobra.Command{
		Use:   "tidepool",
		Short: "A pull-through cache and registry for container images",
		Long: `tidepool is a pull-through cache and registry for container images. It stores the images that clients pull through it, and keeps
serving them when the upstream registry is slow, rate-limited or down.

A running server has a web UI, by default at http://127.0.0.1:5001/.`,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cli.NoArguments,
	}
	// cobra's own version flag is not used: its template would keep all exported methods in the program, which adds 4
	// MB.
	asked := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), cli.VersionLine())
			return err
		}
		return cli.ChooseOne(cmd, args)
	}
	root.SetFlagErrorFunc(cli.Mistyped)
	addCommands(root)
	return root
}

// addCommands adds all commands in the groups and the order in which help shows them.
func addCommands(root *cobra.Command) {
	for _, group := range []struct {
		title    string
		commands []*cobra.Command
	}{
		{"Run and configure", run.Commands()},
		{"Manage images", manage.Commands()},
		{"Security and policy", security.Commands()},
		{"Backup and air-gapped transfer", transfer.Commands()},
		{"Monitor and troubleshoot", monitor.Commands()},
		{help.Group, help.Commands()},
	} {
		root.AddGroup(&cobra.Group{ID: group.title, Title: group.title})
		for _, cmd := range group.commands {
			cmd.GroupID = group.title
			root.AddCommand(cmd)
		}
	}
	help.Install(root)
}

// untilSignal returns a context that ends with SIGINT or SIGTERM. A second signal ends the process at once.
func untilSignal(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	go func() { // lives as long as the process
		<-signals
		cancel()
		s := <-signals
		if n, ok := s.(syscall.Signal); ok {
			os.Exit(128 + int(n))
		}
	}()
	return ctx
}
