package monitor

import (
	"fmt"
	"io"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/tags"
)

func whyCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "why IMAGE",
		SuggestFor: []string{"explain"},
		Short:      "Explain which digest clients get for an image, or why their pulls are denied",
		Long: `Explain which digest a pull of IMAGE gets, and why: the tag's TTL, an upstream outage, a rate limit, quarantine, a recall, an alias, or a
tag that was set here. It is a dry run, which spends no upstream pull. It does not check a client's permissions; tidepool access check does.

To find out why a pull is slow, use tidepool doctor IMAGE.`,
		Example: "  tidepool why alpine:3\n  tidepool why ghcr.io/org/app@sha256:4b7ce07002c6",
		Args:    cli.OneArgument("specify an image, as in tidepool why alpine:3"),
	}
	find, asJSON := cli.AdminFlags(cmd), cli.OutputFlags(cmd)
	outage := cmd.Flags().Bool("outage", false, "assume that all upstreams are down")
	platform := cmd.Flags().String("platform", "", "answer for a node of this `PLATFORM`, such as linux/arm64 (default: all that are in use)")
	cmd.RunE = cli.WithShortDigests(find, func(cmd *cobra.Command, args []string) error {
		query := url.Values{"image": args, "outage": {strconv.FormatBool(*outage)}, "platform": {*platform}}
		findPatient := func() (*cli.AdminClient, error) {
			client, err := find()
			if err == nil {
				client.AsksUpstream = true
			}
			return client, err
		}
		return cli.Show(cmd, findPatient, tags.WhyPath+"?"+query.Encode(), nil, *asJSON, func(out io.Writer, x tags.Explanation) error {
			return showExplanation(out, x, args[0], time.Now())
		})
	})
	return cmd
}

func showExplanation(out io.Writer, x tags.Explanation, typed string, now time.Time) error {
	table := cli.NewTable(out)
	table.Row("image:", x.Image)
	if x.Digest != "" {
		table.Row("clients get:", x.Digest)
	}
	if x.Newest != "" {
		table.Row("upstream has:", x.Newest)
	}
	switch _, onTerminal := cli.TerminalOf(out); {
	case x.Checked.IsZero():
	case onTerminal:
		table.Row("last checked:", x.Checked)
	default:
		table.Row("last checked:", cli.Minute(x.Checked)+" UTC ("+lasting(now.Sub(x.Checked))+" ago)")
	}
	if x.Expires.After(now) {
		table.Row("next check:", "in "+lasting(x.Expires.Sub(now))+", or now with: tidepool refresh "+cli.ShellWord(typed))
	}
	table.Row()
	for _, reason := range x.Reasons {
		table.Row(reason)
	}
	if err := table.Flush(); err != nil || x.Digest == "" {
		return err
	}
	_, err := fmt.Fprintln(out, "\nIf pulls are slow: tidepool doctor", cli.Printable(cli.ShellWord(typed)))
	return err
}
