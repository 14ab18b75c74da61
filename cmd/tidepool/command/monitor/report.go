package monitor

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/metrics"
)

func reportCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "report",
		SuggestFor: []string{"savings", "saved"},
		Short:      "Show the upstream pulls and bandwidth saved, and by whom",
		Long: `Show how many upstream pulls and bytes the cache has saved in recent days, and how much longer clients would have waited without it,
broken down by registry, repository, group, user and network. Pulls are counted as Docker Hub counts them: one for each platform of an image. A
pull is saved if its manifest came from the cache. What tidepool has spent on its own behalf, for example for prefetching, is listed under the
name tidepool. Each row also has the bytes served to clients, and how many of those were downloaded from upstreams for them. Pushed and imported
images are served, but not saved. Background downloads, such as prefetching and completion, are in no row: the summary subtracts them to give
the net saving.

You can name networks under networks in the server's configuration. With a price, each row shows what its saved bytes are worth. The waiting
time is estimated from the speed of downloads from upstreams.

--missing lists clients that no longer use the cache: those that pulled on three days and then not for a week, and those that were denied and
did not try again.`,
		Example: "  tidepool report --since 7d\n  tidepool report --price 0.09\n  tidepool report --missing",
		Args:    cli.NoArguments,
	}
	find, asJSON, here := cli.AdminFlags(cmd), cli.OutputFlags(cmd), cli.HereFlag(cmd, "only what this cluster member has served")
	since := cmd.Flags().String("since", "30d", "number of `DAYS` to report on, such as 7d or 2w; at most 30d")
	price := cmd.Flags().Float64("price", 0, "`PRICE` of one gigabyte from an upstream, to show the money saved (default: uplink.price in the "+
		"server's configuration, which also turns off the completion of images in use)")
	missing := cmd.Flags().Bool("missing", false, "list the clients that no longer use the cache")
	rows := cmd.Flags().Int("rows", 10, "show the top `N` rows of each table; 0 means all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		days, err := wholeDays(*since)
		switch {
		case err != nil || days < 1 || days > 30:
			return cli.Misuse(fmt.Errorf("--since: %q is not a number of days from 1d to 30d, such as 7d or 2w", *since))
		case !(*price >= 0) || *rows < 0:
			return cli.Misuse(errors.New("--price and --rows must not be negative"))
		}
		if *missing {
			doc, err := cli.Shown(cmd, find, "/api/v1/clients", nil, *asJSON, showMissing)
			return errors.Join(err, cli.Incomplete(doc.Silent))
		}
		path := cli.PathFor("/api/v1/report?days="+strconv.Itoa(days), *here)
		report, err := cli.Shown(cmd, find, path, nil, *asJSON, func(out io.Writer, r reports.Report) error {
			if !cmd.Flags().Changed("price") {
				*price = r.Price
			}
			return showReport(out, r, *price, *rows)
		})
		return errors.Join(err, cli.Incomplete(report.Silent))
	}
	return cmd
}

// wholeDays reads a duration as the configuration does, or a plain number of days. A part of a day counts as a day, because the sums are daily.
func wholeDays(text string) (int, error) {
	if days, err := strconv.Atoi(text); err == nil {
		return days, nil
	}
	var d config.Duration
	err := d.UnmarshalText([]byte(text))
	return int(math.Ceil(time.Duration(d).Hours() / 24)), err
}

func showReport(out io.Writer, r reports.Report, price float64, most int) error {
	sum := r.Sum
	fmt.Fprintf(out, "In the last %s, the cache saved %s and %s at upstreams", cli.Count(r.Days, "day"), cli.Count(int(sum.Saved.Pulls), "pull"),
		humanize.IBytes(sum.Saved.Bytes))
	if r.Seconds >= 1 {
		fmt.Fprintf(out, ", and spared clients about %s of waiting", time.Duration(r.Seconds*float64(time.Second)).Round(time.Second))
	}
	fmt.Fprintf(out, ".\n%s went to upstreams.\n", cli.Count(int(sum.Spent), "pull"))
	if r.ByDeltas > 0 {
		fmt.Fprintf(out, "Deltas of new layers saved another %s.\n", humanize.IBytes(r.ByDeltas))
	}
	net := int64(sum.Saved.Bytes+r.ByDeltas) - max(r.Background, 0)
	verb := "saved"
	if net < 0 {
		verb = "cost"
		net = -net
	}
	if r.Background > 0 {
		fmt.Fprintf(out, "Background downloads took %s, so on balance the cache %s %s.\n", humanize.IBytes(uint64(r.Background)), verb,
			humanize.IBytes(uint64(net)))
	}
	if price > 0 {
		fmt.Fprintf(out, "At %g per gigabyte, that %s %.2f.\n", price, verb, price*float64(net)/1e9)
	}
	if r.BetweenMembers > 0 {
		fmt.Fprintf(out, "In return, members sent each other %s, of which %s crossed zones.\n", humanize.IBytes(r.BetweenMembers),
			humanize.IBytes(r.BetweenZones))
	}
	if first := time.Now().AddDate(0, 0, -r.Days); r.Since.After(first) {
		fmt.Fprintf(out, "Counting began on %s.\n", r.Since.UTC().Format(time.DateOnly))
	}
	table := cli.NewTable(out).Optional("BYTES SERVED")
	addRow := func(cells ...any) {
		const moneyColumn = 4
		if price == 0 {
			cells = slices.Delete(cells, moneyColumn, moneyColumn+1)
		}
		table.Row(cells...)
	}
	for _, part := range []struct {
		title string
		rows  []metrics.TrafficRow
	}{{"REGISTRY", r.Upstreams}, {"REPOSITORY", r.Repositories}, {"GROUP", r.Groups}, {"USER", r.Users},
		{"NAMED NETWORK", r.Networks}, {"NETWORK", r.Clients}} {
		if len(part.rows) == 0 {
			continue
		}
		table.Row()
		addRow(part.title, "BYTES SAVED", "PULLS SAVED", "PULLS SPENT", "MONEY SAVED", "BYTES SERVED", "DOWNLOADED")
		for i, row := range part.rows {
			if most > 0 && i == most {
				table.Row(fmt.Sprintf("and %d more", len(part.rows)-most), "", "", "")
				break
			}
			worth := fmt.Sprintf("%.2f", price*float64(row.Saved.Bytes)/1e9)
			addRow(row.Name, humanize.IBytes(row.Saved.Bytes), comma(row.Saved.Pulls), comma(row.Spent), worth,
				humanize.IBytes(row.Saved.Bytes+row.Downloaded+row.Pushed), humanize.IBytes(row.Downloaded))
		}
	}
	return table.Flush()
}

func showMissing(out io.Writer, doc reports.MissingClients) error {
	fmt.Fprintf(out, "%d of %s no longer use the cache.\n", len(doc.Missing), cli.Count(doc.Known, "client"))
	if doc.Hidden > 0 {
		fmt.Fprintf(out, "%s came through a proxy that does not identify its clients: see access.trusted_proxies.\n",
			cli.Count(int(min(doc.Hidden, 1<<31)), "request"))
	}
	if len(doc.Missing) == 0 {
		return nil
	}
	fmt.Fprintln(out)
	table := cli.NewTable(out, "CLIENT", "LAST PULL", "ACTIVE DAYS", "REASON")
	for _, c := range doc.Missing {
		table.Row(c.Client, c.Last, c.Days, c.Why)
	}
	return table.Flush()
}
