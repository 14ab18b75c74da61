package security

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
)

func admitCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "admit IMAGE… | -f FILE",
		Short: "Release a quarantined image early",
		Long: `Release a quarantined image early, on all cluster members. The rules under admit quarantine images that have not been known for long
enough. For a tag, the command admits the digest that the upstream reports now, and no later one. A recalled image stays blocked.
The command fails for an unsigned image, and for one that would replace a working image but cannot be fetched.

With --dry-run, the command explains what a client gets when it pulls the image, and changes nothing.`,
		Example: "  tidepool admit nginx:1.29.4 --because \"fixes CVE-2026-1234\"\n  tidepool admit nginx:1.29.4 --dry-run",
	}
	find, asJSON := cli.AdminFlags(cmd), cli.OutputFlags(cmd)
	files := imagelist.FileFlag(cmd.Flags())
	var o newimages.Order
	cmd.Flags().StringVar(&o.Because, "because", "", "`REASON` for the exception, shown by tidepool history")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only explain what a client gets")
	cmd.RunE = cli.WithShortDigests(find, func(cmd *cobra.Command, args []string) error {
		images, err := imagelist.ReadStrict(cmd, *files, args)
		switch {
		case err != nil:
		case len(images) == 0:
			err = errors.New("specify an image, as in tidepool admit nginx:1.29.4, or use -f FILE with one image per line")
		case strings.TrimSpace(o.Because) == "" && !o.DryRun:
			err = errors.New(`specify a reason with --because "…", or use --dry-run to see what a client gets`)
		}
		if err != nil {
			return cli.Misuse(err)
		}
		if _, err := find(); err != nil {
			return err
		}
		bad, silent := 0, []string(nil)
		for _, image := range images {
			o.Image = image
			doc, err := cli.Shown(cmd, find, "/api/v1/admit", o, *asJSON, showAdmitted)
			if err != nil && len(images) == 1 {
				return err
			}
			if err != nil {
				bad++
				fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", cli.Printable(image), cli.Printable(err.Error()))
				continue
			}
			silent = append(silent, doc.Silent...)
		}
		slices.Sort(silent)
		return cmp.Or(cli.SomeFailed(bad, len(images), "admitted"), cli.Unconfirmed(slices.Compact(silent)))
	})
	return cmd
}

func showAdmitted(out io.Writer, doc newimages.Admitted) error {
	lines := []string{cli.Printable(doc.Image) + ": " + cli.Printable(doc.Digest)}
	switch {
	case doc.Admitted:
		lines[0] += " is admitted"
	case doc.Rule == "":
		lines = append(lines, "no rule quarantines it")
	default:
		lines = append(lines, "the rule is "+cli.Printable(doc.Rule))
	}
	switch {
	case doc.Refused != "":
		lines = append(lines, "pulls fail: "+cli.Printable(doc.Refused))
	case doc.Served != doc.Digest:
		lines = append(lines, "clients get "+cli.Printable(doc.Served))
	default:
		lines = append(lines, "clients get it")
	}
	if doc.Served != doc.Digest && !doc.From.IsZero() {
		lines = append(lines, "they get the new image from "+doc.From.UTC().Format(time.DateTime)+" UTC, or after tidepool admit")
	}
	for _, reason := range doc.Reasons {
		lines = append(lines, cli.Printable(reason))
	}
	_, err := fmt.Fprintln(out, strings.Join(lines, "\n  "))
	if slices.ContainsFunc(doc.Effect.Tags, func(tag feature.TagEffect) bool { return tag.Image != doc.Image }) {
		cli.ShowEffect(out, doc.Effect)
	}
	return err
}
