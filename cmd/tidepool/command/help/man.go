package help

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

func manCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "man [COMMAND…]",
		Short: "Print a command's man page, or write all pages to a directory",
	}
	dir := cmd.Flags().String("dir", "", "`DIR` to write the pages of all commands to")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		root := cmd.Root()
		WithoutHome(root)
		if *dir != "" {
			if err := os.MkdirAll(*dir, 0o755); err != nil {
				return err
			}
			return manPages(*dir, root)
		}
		page, rest, err := root.Find(args)
		if err != nil || len(rest) > 0 {
			return cli.Misuse(fmt.Errorf("there is no command %s", strings.Join(args, " ")))
		}
		return manPage(cmd.OutOrStdout(), page, committed())
	}
	return cmd
}

// WithoutHome replaces the home directory in default values, because the pages are read on other machines.
func WithoutHome(cmd *cobra.Command) {
	if f := cmd.Flags().Lookup("data"); f != nil {
		f.DefValue = "~/.local/share/tidepool"
	}
	for _, c := range cmd.Commands() {
		WithoutHome(c)
	}
}

// manPages writes the pages of a command and of those below it.
func manPages(dir string, cmd *cobra.Command) error {
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() || c.IsAdditionalHelpTopicCommand() {
			continue
		}
		if err := manPages(dir, c); err != nil {
			return err
		}
	}
	f, err := os.Create(filepath.Join(dir, manName(cmd)+".8"))
	if err != nil {
		return err
	}
	return errors.Join(manPage(f, cmd, committed()), f.Close())
}

// committed returns the time of the program's commit, so that each build makes the same pages. If it is unknown, it is
// $SOURCE_DATE_EPOCH or now.
func committed() time.Time {
	if info, _ := debug.ReadBuildInfo(); info != nil {
		for _, s := range info.Settings {
			if t, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
				return t
			}
		}
	}
	if seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
		return time.Unix(seconds, 0)
	}
	return time.Now()
}
