package manage

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/buckets"
)

func bucketCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "bucket", Short: "Copy pushed images out of the bucket", Args: cli.NoArguments, RunE: cli.ChooseOne}
	cmd.AddCommand(bucketCopyCmd())
	return cmd
}

func bucketCopyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "copy --to DIR",
		Short: "Copy all pushed images from the bucket into a data directory",
		Long: `Copy all pushed images from the bucket into a data directory, with their tags, signatures and other referrers. A server without a
bucket can then serve them: start it with --data DIR.

The copy is incremental: content that is already there is not fetched again, and content that has since been deleted from the bucket is deleted
from the directory too. To minimize downtime, copy once while clients are still pushing, then stop the servers and copy again.`,
		Example: "  tidepool bucket copy --to /var/lib/tidepool-disk",
		Args:    cli.NoArguments,
	}
	load, asJSON := cli.ConfigFlags(cmd), cli.OutputFlags(cmd)
	to := cmd.Flags().String("to", "", "data `DIR` to copy to; no server may be using it")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *to == "" {
			return cli.Misuse(errors.New("specify the destination with --to DIR"))
		}
		cfg, err := load()
		if err != nil {
			return err
		}
		all := []buckets.CopiedRepository{}
		err = buckets.Copy(cmd.Context(), cfg.Config, *to, zap.NewNop(), func(r buckets.CopiedRepository) {
			all = append(all, r)
			if !*asJSON {
				fmt.Fprintf(cmd.OutOrStdout(), "%s: %s\n", r.Name, cli.Count(r.Images, "image"))
			}
		})
		if *asJSON {
			err = errors.Join(err, cli.PrintJSON(cmd.OutOrStdout(), struct {
				Schema       int                        `json:"schema"`
				Repositories []buckets.CopiedRepository `json:"repositories"`
			}{feature.Schema, all}))
		}
		return err
	}
	return cmd
}
