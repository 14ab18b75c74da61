package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/recalls"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

func recallCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recall [IMAGE@DIGEST… | -f FILE]",
		Short: "Refuse a harmful image to all clients",
		Long: `Refuse a harmful image to all clients, at all members of the cluster: the image with this digest, its platforms, indexes with it,
and layers that no other image needs. Its tags give their last digest before it that is stored. Clients see the reason. Pins and
rules such as fresh: forever do not change that, and it cannot be pushed or imported.

The command names the members that have not confirmed it, and who has pulled the image by the audit log (access.audit). It
prints the commands that find and remove the image on nodes, which it does not do itself.

Without an image it lists what is recalled. It shows what will be refused and asks for confirmation, unless --yes is given.`,
		Example: "  tidepool recall aquasec/trivy@sha256:4b7ce07002c69e8f3d704a9c5d6fd3053be500b7f1c69fc0d80990c2ad8dd412 --because GHSA-69fq-xp46-6x23\n" +
			"  tidepool recall -f harmful.txt --because GHSA-69fq-xp46-6x23 --dry-run\n  tidepool recall",
	}
	find, asJSON := adminClientFlag(cmd), output(cmd)
	files := fileFlag(cmd.Flags())
	var o recalls.Order
	cmd.Flags().StringVar(&o.Because, "because", "", "`REASON` that clients see, such as the name of the advisory")
	cmd.Flags().BoolVar(&o.Undo, "undo", false, "serve the images again")
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be refused")
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		o.Images, err = imagesOf(*files, args, cmd.InOrStdin())
		isList := len(args)+len(*files) == 0 && o.Because == "" && !o.Undo && !o.DryRun && !*yes
		switch {
		case err != nil:
		case isList:
			t, err := find()
			if err != nil {
				return err
			}
			return show(cmd, t, "/api/v1/recalls", nil, *asJSON, showRecalls)
		case len(o.Images) == 0:
			err = errors.New("say which images, with their digests: tidepool recall alpine@sha256:…, or -f FILE with one on a line")
		case strings.TrimSpace(o.Because) == "" && !o.Undo:
			err = errors.New(`say why, which clients see: --because "GHSA-…"`)
		case !*yes && !o.DryRun && !canAnswer(cmd.InOrStdin()):
			err = errors.New("this is not a terminal: pass --yes to confirm, or --dry-run to see what would be refused")
		}
		if err != nil {
			return usageError{err}
		}
		t, err := find()
		if err != nil {
			return err
		}
		if !*yes && !o.DryRun && !o.Undo {
			plan := o
			plan.DryRun = true
			err := show(cmd, t, "/api/v1/recall", plan, false, func(_ io.Writer, doc server.Recalled) error {
				return showRecalled(cmd.ErrOrStderr(), doc, plan)
			})
			if err != nil {
				return err
			}
			if sure, err := agrees(cmd, "Refuse this?"); err != nil || !sure {
				return err
			}
		}
		return recallBy(cmd, t, o, *asJSON)
	}
	return cmd
}

func recallBy(cmd *cobra.Command, t *adminClient, o recalls.Order, asJSON bool) error {
	var answer server.Recalled
	raw, err := t.call(cmd.Context(), http.MethodPost, "/api/v1/recall", o, &answer)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if asJSON {
		fmt.Fprintln(out, string(raw))
		return recallError(answer, o, cmd.ErrOrStderr())
	}
	if err := showRecalled(out, answer, o); err != nil {
		return err
	}
	if recalled, all := digestsOf(answer); len(recalled) > 0 && !o.Undo {
		pulls, err := askPulls(cmd.Context(), t, recalled)
		if err == nil {
			err = showPulls(out, pulls)
		}
		if err != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "it is unknown who has pulled it: %v\n", err)
		}
		showNodeCommands(out, all)
	}
	return recallError(answer, o, cmd.ErrOrStderr())
}

// recallError returns the error for images that were not recalled and for members that have not confirmed it, and writes the reasons
// to why.
func recallError(answer server.Recalled, o recalls.Order, why io.Writer) error {
	bad, done := 0, "recalled"
	if o.Undo {
		done = "served again"
	}
	for _, i := range answer.Images {
		switch {
		case i.Error == "":
			continue
		case len(answer.Images) == 1:
			return fmt.Errorf("%s is not %s: %s", printable(i.Image), done, printable(i.Error))
		}
		bad++
		fmt.Fprintf(why, "%s: %s\n", printable(i.Image), printable(i.Error))
	}
	if err := someFailed(bad, len(answer.Images), done); err != nil || len(answer.Silent) == 0 || o.DryRun {
		return err
	}
	return partlyError{fmt.Errorf("not confirmed by %s: they are told as soon as they answer", printable(strings.Join(answer.Silent, ", ")))}
}

func showRecalls(out io.Writer, list server.Recalls) error {
	if len(list.Images) == 0 {
		_, err := fmt.Fprintln(out, "nothing is recalled")
		return err
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "RECALLED\tBY\tBECAUSE\tIMAGE")
	for _, i := range list.Images {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", i.At.UTC().Format("2006-01-02 15:04"), printable(cmp.Or(i.By, "-")), printable(i.Because),
			printable(i.Image))
	}
	return table.Flush()
}

func showRecalled(out io.Writer, doc server.Recalled, o recalls.Order) error {
	state := "refused"
	switch {
	case o.Undo && o.DryRun:
		state = "would be served again"
	case o.Undo:
		state = "served again"
	case o.DryRun:
		state = "would be refused"
	}
	for _, i := range doc.Images {
		if i.Error != "" {
			continue
		}
		text := printable(i.Image) + ": " + state
		if n := len(i.Platforms); n > 0 {
			text += ", with " + counting(n, "platform")
		}
		if !i.Known && !o.Undo {
			text += "; no member has its manifest, so recall the digests of its platforms too"
		}
		fmt.Fprintln(out, text)
	}
	for _, tag := range doc.Tags {
		now := "no earlier digest is stored: refused, unless its registry has another one"
		if tag.Now != "" {
			now = "gives " + tag.Now
		}
		fmt.Fprintf(out, "%s: %s\n", printable(tag.Image), printable(now))
	}
	if doc.Confirmed > 1 && !o.DryRun {
		fmt.Fprintf(out, "%s have confirmed it\n", counting(doc.Confirmed, "member"))
	}
	return nil
}
