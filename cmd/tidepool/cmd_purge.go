package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

func purgeCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge IMAGE[:TAG|@DIGEST|:*]… | -f FILE | --deleted",
		Short: "Remove images from a running tidepool",
		Long: `Remove images from a running tidepool and from all other members of its cluster: their tags, and the content that no
other stored image needs. alpine:* means all of a repository. An image named by its digest is always removed. Running
downloads are finished; the next pull fetches the image again and asks the registry for permission. Images that are
pinned at any member stay at all of them until tidepool unpin.

With --deleted it frees the space of pushed images that were deleted, and removes nothing else: in the repositories that are named, or in all.

It shows what will be removed and asks for confirmation, unless --yes is given.`,
		Example: "  tidepool purge alpine:3 --dry-run\n  tidepool purge 'ghcr.io/org/app:*' --yes\n  tidepool purge --deleted --yes",
	}
	find, asJSON := adminClientFlag(cmd), output(cmd)
	files := fileFlag(cmd.Flags())
	var o admin.PurgeOrder
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show what would be removed")
	cmd.Flags().BoolVar(&o.Here, "here", false, "only at this member of the cluster")
	cmd.Flags().BoolVar(&o.Deleted, "deleted", false, "only pushed images that were deleted and still take space")
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		o.Images, err = imagesOf(*files, args, cmd.InOrStdin())
		if err == nil && len(o.Images) == 0 && (!o.Deleted || len(*files) > 0) {
			err = errors.New("say which images: tidepool purge alpine:3, or -f FILE with one on a line")
		}
		if err == nil && !*yes && !o.DryRun && !canAnswer(cmd.InOrStdin()) {
			err = errors.New("this is not a terminal: pass --yes to confirm, or --dry-run to see what would go")
		}
		if err != nil {
			return usageError{err}
		}
		t, err := find()
		if err != nil {
			return err
		}
		if !*yes && !o.DryRun {
			if sure, err := confirmed(cmd, t, o); err != nil || !sure {
				return err
			}
		}
		return purgeBy(cmd, t, o, *asJSON)
	}
	return cmd
}

// canAnswer reports whether in is a terminal.
func canAnswer(in io.Reader) bool {
	f, ok := in.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// confirmed shows what would be purged and asks for confirmation.
func confirmed(cmd *cobra.Command, t *adminClient, o admin.PurgeOrder) (bool, error) {
	o.DryRun = true
	if err := show(cmd, t, "/api/v1/purge", o, false, func(_ io.Writer, plan server.Purged) error {
		return showPurged(cmd.ErrOrStderr(), plan)
	}); err != nil {
		return false, err
	}
	return agrees(cmd, "Forget this?")
}

// agrees asks a question on the terminal.
func agrees(cmd *cobra.Command, question string) (bool, error) {
	fmt.Fprint(cmd.ErrOrStderr(), question+" [y/N] ")
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && err != io.EOF {
		return false, err
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes", nil
}

func purgeBy(cmd *cobra.Command, t *adminClient, o admin.PurgeOrder, asJSON bool) error {
	var answer server.Purged
	raw, err := t.call(cmd.Context(), http.MethodPost, "/api/v1/purge", o, &answer)
	switch {
	case err != nil:
		return err
	case asJSON:
		fmt.Fprintln(cmd.OutOrStdout(), string(raw))
	default:
		if err := showPurged(cmd.OutOrStdout(), answer); err != nil {
			return err
		}
	}
	return purgeError(answer, cmd.ErrOrStderr())
}

// purgeError returns the error for images that were not purged, and writes the reasons to why.
func purgeError(p server.Purged, why io.Writer) error {
	bad := 0
	for _, i := range p.Images {
		switch {
		case i.Error == "":
			continue
		case len(p.Images) == 1:
			return fmt.Errorf("%s is not purged: %s", printable(i.Image), printable(i.Error))
		}
		bad++
		fmt.Fprintf(why, "%s: %s\n", printable(i.Image), printable(i.Error))
	}
	return someFailed(bad, len(p.Images), "purged")
}

func showPurged(out io.Writer, p server.Purged) error {
	table, head := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0), "IMAGE\tTAGS\tOBJECTS\tSIZE\n"
	for _, i := range p.Images {
		if i.Error == "" {
			fmt.Fprint(table, head)
			head = ""
			fmt.Fprintf(table, "%s\t%d\t%d\t%s\n", printable(i.Image), i.Names, i.Things, humanize.IBytes(positive(i.Bytes)))
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if p.Told > 0 {
		fmt.Fprintf(out, "that is what this member had; %s told to remove theirs\n", counting(p.Told, "other member"))
	}
	if len(p.Silent) > 0 {
		fmt.Fprintf(out, "%s did not answer: what they have pinned of this stays there\n", printable(strings.Join(p.Silent, ", ")))
	}
	return nil
}
