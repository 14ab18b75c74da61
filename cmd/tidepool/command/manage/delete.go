package manage

import (
	"cmp"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
)

func deleteCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "delete IMAGE[:TAG|@DIGEST|:PATTERN]… | -f FILE",
		SuggestFor: []string{"rm", "rmi", "remove"},
		Short:      "Delete pushed images, with their signatures and SBOMs",
		Long: `Delete images that were pushed or imported, with their signatures, attestations and SBOMs. If an image has tags other than those you
specify, only the specified tags are deleted. An image specified by digest is deleted with all its tags. REPOSITORY:* also deletes
untagged and overwritten images, which it finds through the admin listener. If it cannot, the exit code is 3.

The command shows what it will delete and asks for confirmation, unless you pass --yes. It authenticates with docker's credentials, and needs
the delete permission.

To remove cached copies of upstream images, use tidepool purge.`,
		Example: "  tidepool delete apps.corp/app:1.2 --dry-run\n  tidepool delete 'apps.corp/app:pr-*' --yes",
	}
	asJSON, files := cli.OutputFlags(cmd), imagelist.FileFlag(cmd.Flags())
	registry := remote.AddFlags(cmd, "from", "`URL` of the registry that serves the images under their full names (default: the local server)",
		"admin")
	registry.AddAdminFlags(cmd)
	dryRun := cmd.Flags().Bool("dry-run", false, "only show what would be deleted")
	yes := cli.YesFlag(cmd)
	cmd.RunE = cli.WithShortDigests(registry.Admin, func(cmd *cobra.Command, args []string) error {
		images, err := imagelist.ReadStrict(cmd, *files, args)
		if err == nil && len(images) == 0 {
			err = errors.New("specify images, as in tidepool delete apps.corp/app:1.2, or use -f FILE with one image per line")
		}
		if err != nil {
			return cli.Misuse(err)
		}
		cfg, err := registry.Locate(cmd.Context(), false)
		if err != nil {
			return err
		}
		src, found, err := findDeletable(cmd, registry, cfg, images)
		if err != nil {
			return err
		}
		defer func() { _ = src.Close() }()
		pins := registry.Pins(cmd.Context(), cfg)
		cached, refs := registry.SplitCached(cmd.Context(), cfg, found.refs)
		makePlan := func() *deletion.Plan {
			plan := deletion.NewPlan(cmd.Context(), src, refs)
			plan.AddCached(cached)
			plan.MarkPinned(pins)
			return plan
		}
		plan := makePlan()
		if !*yes && !*dryRun && !plan.IsEmpty() {
			if !cli.CanAnswer(cmd.InOrStdin()) {
				return cli.Misuse(errors.New("stdin is not a terminal: pass --yes to confirm, or --dry-run to see what would be removed"))
			}
			if err := remote.ShowDeletions(cmd.ErrOrStderr(), plan); err != nil {
				return err
			}
			if sure, err := cli.Agrees(cmd, "Delete this?"); err != nil || !sure {
				return err
			}
			plan = makePlan() // the image may have got another tag, for which it stays
		}
		plan.DryRun = *dryRun
		if !*asJSON {
			defer reportOverwritten(cmd.OutOrStdout(), countOverwritten(cmd, registry, cfg, plan)) // counted while the tags exist
		}
		if !*dryRun {
			plan.CarryOut(cmd.Context(), src)
		}
		if *asJSON {
			err = cli.PrintJSON(cmd.OutOrStdout(), plan)
		} else {
			err = remote.ShowDeletions(cmd.OutOrStdout(), plan)
		}
		return cmp.Or(errors.Join(err, remote.FailedDeletions(cmd.ErrOrStderr(), plan)), found.incomplete)
	})
	return cmd
}
