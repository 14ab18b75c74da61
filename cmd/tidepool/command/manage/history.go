package manage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

func historyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "history IMAGE",
		Short: "Show the digests that a tag has pointed to",
		Long: `Show the digests that a running server has seen for a tag, newest first, and whether each is stored. If an alias or a virtual
upstream maps the name to several repositories, the command shows all of them and marks the one that resolved the tag last.

The exit code is 1 if the tag is unknown, and 3 if a member or the bucket did not respond.`,
		Example: "  tidepool history alpine:3\n  tidepool history ghcr.io/org/app:latest --output json",
		Args:    cli.OneArgument("specify an image, as in tidepool history alpine:3"),
	}
	find, asJSON, here := cli.AdminFlags(cmd), cli.OutputFlags(cmd), cli.HereFlag(cmd, cli.OnlyHere)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		path := cli.PathFor("/api/v1/history?image="+url.QueryEscape(args[0]), *here)
		doc, err := cli.Shown(cmd, find, path, nil, *asJSON, showHistory)
		return cmp.Or(err, cli.Incomplete(doc.Silent), known(doc))
	}
	return cmd
}

var errNoHistory = errors.New("it has never been requested here")

// known returns an error if nothing is known of an image.
func known(d images.History) error {
	if slices.ContainsFunc(d.Places, func(p images.HistoryPlace) bool { return len(p.Was) > 0 }) {
		return nil
	}
	return fmt.Errorf("%s: %w", cli.Printable(cmp.Or(d.Asked, "the image")), cmp.Or(cli.UnrecordedHistory(d.Places), errNoHistory))
}

func showHistory(out io.Writer, doc images.History) error {
	table := cli.NewTable(out, "IMAGE", "FIRST SEEN", "DIGEST", "STORED")
	_, isTerminal := cli.TerminalOf(out)
	for _, p := range doc.Places {
		name := p.Image
		if p.Answered && len(doc.Places) > 1 {
			name += " (resolved last)"
		}
		for _, was := range p.Was {
			stored := map[bool]string{true: "yes", false: "no"}[was.Held]
			if was.Served {
				stored += "; served to clients"
			}
			if !was.From.IsZero() {
				stored += "; quarantined until " + was.From.UTC().Format(time.RFC3339)
			}
			if was.Admitted != "" {
				stored += "; admitted: " + was.Admitted
			}
			if was.Rejected != "" {
				stored += "; " + stillServed(p.Image, was.Digest, was.Rejected)
			}
			table.Row(name, was.Since.UTC().Format(time.RFC3339), was.Digest, stored)
			if isTerminal { // scripts still get the name in every row
				name = ""
			}
		}
	}
	err := table.Flush()
	if err == nil && doc.Ambiguous != "" {
		_, err = fmt.Fprintln(out, "Note:", cli.Printable(doc.Ambiguous))
	}
	if why := cli.UnrecordedHistory(doc.Places); err == nil && why != nil && known(doc) == nil {
		_, err = fmt.Fprintln(out, "This may be incomplete:", why)
	}
	return err
}

// stillServed is the note on one of a tag's images that a scanner has rejected.
func stillServed(tag, digest, rejection string) string {
	repository := tag[:max(0, strings.LastIndexByte(tag, ':'))]
	return "still served although " + rejection + "; to block it: tidepool recall " + repository + "@" + digest + " --because REASON"
}
