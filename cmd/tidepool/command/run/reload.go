package run

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reloads"
)

func reloadCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "reload",
		SuggestFor: []string{"restart"},
		Short:      "Make a running server reload its configuration",
		Long: `Make a running server reload its configuration, as SIGHUP does, and report the result. Pulls in progress are not interrupted. If the new
configuration is invalid, the server keeps the previous one. Some keys, such as listen and data, take effect only after a restart; the
command lists them.

In a cluster, each member reads its own file. If the first member rejects its configuration, the others do not reload.

The exit code is 1 if the server rejected the configuration, and 3 if another member did so or did not respond.`,
		Example: "  tidepool config check && tidepool reload",
		Args:    cli.NoArguments,
	}
	find, asJSON, here := cli.AdminFlags(cmd), cli.OutputFlags(cmd), cli.HereFlag(cmd, "only on this cluster member")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		doc, err := cli.Shown(cmd, find, cli.PathFor(reloads.Path, *here), struct{}{}, *asJSON, showReloaded)
		behind := slices.Clone(doc.Silent)
		for _, m := range doc.Members {
			if m.Error != "" {
				behind = append(behind, m.Member)
			}
		}
		if err == nil && len(behind) > 0 {
			err = cli.Partial(fmt.Errorf("the reload is not confirmed by %s", cli.Printable(strings.Join(behind, ", "))))
		}
		return err
	}
	return cmd
}

func showReloaded(out io.Writer, doc reloads.Reloaded) error {
	lines := cli.NewTable(out)
	for _, m := range doc.Members {
		name := ""
		if m.Member != "" {
			name = m.Member + ": "
		}
		if m.Error != "" {
			lines.Row(name + "not reloaded: " + m.Error)
			continue
		}
		lines.Row(name + "configuration reloaded")
		for _, warning := range m.Warnings {
			lines.Row("  warning: " + warning)
		}
		if len(m.Restart) > 0 {
			lines.Row("  a restart is needed for: " + strings.Join(m.Restart, ", "))
		}
	}
	return lines.Flush()
}
