package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

func showPins(out io.Writer, list server.Pins) error {
	if len(list.Pins) == 0 {
		fmt.Fprintln(out, "nothing is pinned here")
		return sayLacking(out, list.Silent)
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "IMAGE\tDIGEST\tSIZE\tPINNED\tBY\tSTORED")
	for _, p := range list.Pins {
		stored := "yes"
		if !p.Whole {
			stored = "no: warm it again"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", printable(p.Image), printable(p.Digest[:min(19, len(p.Digest))]),
			humanize.IBytes(positive(p.Size)), p.Pinned.UTC().Format("2006-01-02 15:04"), printable(pinnedBy(p)), stored)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	return sayLacking(out, list.Silent)
}

// pinnedBy returns who has pinned an image, and in a cluster where.
func pinnedBy(p server.PinnedImage) string {
	if len(p.Members) == 0 || p.Owner == "push" {
		return p.Owner
	}
	return p.Owner + " at " + strings.Join(p.Members, ", ")
}

func unpinCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unpin IMAGE… | -f FILE",
		Short: "Remove pins made by hand",
		Long: `Remove pins that were made by tidepool pin or tidepool warm --pin, at any member of the cluster. The images stay until
their space is needed. Pins of rules in the configuration stay, but copies for rules of members that are gone are
removed.`,
		Example: "  tidepool unpin alpine:3",
	}
	find, asJSON := adminClientFlag(cmd), output(cmd)
	files := fileFlag(cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		images, err := imagesOf(*files, args, cmd.InOrStdin())
		if err == nil && len(images) == 0 {
			err = errors.New("say which images: tidepool pin lists those that are pinned")
		}
		if err != nil {
			return usageError{err}
		}
		t, err := find()
		if err != nil {
			return err
		}
		var answer server.Unpinned
		raw, err := t.call(cmd.Context(), http.MethodPost, "/api/v1/unpin", map[string][]string{"images": images}, &answer)
		if err != nil {
			return err
		}
		if *asJSON {
			fmt.Fprintln(cmd.OutOrStdout(), string(raw))
		}
		return sayUnpinned(cmd, answer, *asJSON)
	}
	return cmd
}

func sayUnpinned(cmd *cobra.Command, answer server.Unpinned, quiet bool) error {
	bad := 0
	for _, i := range answer.Images {
		switch {
		case i.Error != "" && len(answer.Images) == 1:
			return fmt.Errorf("%s is not unpinned: %s", printable(i.Image), printable(i.Error))
		case i.Error != "":
			bad++
			fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", printable(i.Image), printable(i.Error))
		case !quiet:
			fmt.Fprintf(cmd.OutOrStdout(), "%s: unpinned%s\n", printable(i.Image), printable(whereUnpinned(i)))
		}
	}
	if len(answer.Silent) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s did not say what they have pinned; they unpin it upon hearing of this\n",
			printable(strings.Join(answer.Silent, ", ")))
	}
	return someFailed(bad, len(answer.Images), "unpinned")
}

// whereUnpinned returns which members had the image pinned, and which keep it.
func whereUnpinned(i server.UnpinnedImage) (text string) {
	if len(i.At) > 0 {
		text = " at " + strings.Join(i.At, ", ")
	}
	if len(i.Gone) > 0 {
		text += "; copies for rules of " + strings.Join(i.Gone, ", ") + ", which is gone, are unpinned"
	}
	if len(i.Rules) > 0 {
		text += "; it stays pinned by rules of " + strings.Join(i.Rules, ", ") + " (warm in the configuration)"
	}
	return text
}
