package manage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
)

func refreshCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "refresh IMAGE… | -f FILE",
		SuggestFor: []string{"update", "invalidate", "revalidate"},
		Short:      "Revalidate a tag with its upstream now, regardless of its TTL",
		Long: `Revalidate a tag with its upstream now instead of waiting for its TTL (fresh) to expire. If the tag has moved, clients of all cluster
members get the new image from then on. Quarantine rules and recalls still apply.

An unchanged tag costs one HEAD request, and a moved tag one pull. Layers are fetched when a client pulls them, or by tidepool warm. If the
upstream is unreachable, the command fails and clients keep getting the cached image.

The exit code is 3 if some tags could not be refreshed or a member did not confirm, and 1 if all tags failed.`,
		Example: "  tidepool refresh alpine:3\n  tidepool refresh ghcr.io/org/app:latest --json",
	}
	find, asJSON, files := cli.AdminFlags(cmd), cli.OutputFlags(cmd), imagelist.FileFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		images, err := imagelist.ReadStrict(cmd, *files, args)
		if err == nil && len(images) == 0 {
			err = errors.New("specify a tag, as in tidepool refresh alpine:3; to reload the configuration, use tidepool reload")
		}
		if err != nil {
			return cli.Misuse(err)
		}
		if _, err := find(); err != nil {
			return err
		}
		failed, silent := 0, []string(nil)
		for _, image := range images {
			doc, err := cli.Shown(cmd, find, tags.RefreshPath, tags.RefreshRequest{Image: image}, *asJSON, showRefreshed)
			if err != nil && len(images) == 1 {
				return err
			}
			if err != nil {
				failed++
				fmt.Fprintln(cmd.ErrOrStderr(), cli.Printable(err.Error()))
			}
			silent = append(silent, doc.Silent...)
		}
		slices.Sort(silent)
		if len(silent) > 0 {
			err = cli.Partial(fmt.Errorf("no response from %s, which may serve the previous digest until its TTL expires",
				cli.Printable(strings.Join(slices.Compact(silent), ", "))))
		}
		return cmp.Or(cli.SomeFailed(failed, len(images), "refreshed"), err)
	}
	return cmd
}

func showRefreshed(out io.Writer, doc tags.Refreshed) error {
	text := doc.Image + ": unchanged, " + doc.Digest
	switch {
	case doc.Changed:
		text = fmt.Sprintf("%s: updated to %s (was %s)", doc.Image, doc.Digest, cli.ShortDigest(doc.Previous))
	case doc.Previous == "":
		text = doc.Image + ": newly cached, " + doc.Digest
	}
	if doc.Endpoint != "" {
		text += ", according to " + doc.Endpoint
	}
	text = cli.Printable(text)
	if doc.Reason != "" {
		text += "\n  " + cli.Printable(doc.Reason)
	}
	_, err := fmt.Fprintln(out, text)
	return err
}
