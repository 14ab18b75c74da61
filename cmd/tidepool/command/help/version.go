package help

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

func versionCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version", Args: cobra.NoArgs}
	asJSON := cli.OutputFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), struct {
				Schema int `json:"schema"`
				admin.Build
			}{1, cli.Build()})
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), cli.VersionLine())
		return err
	}
	return cmd
}
