package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/metrics"
)

func reportCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "report",
		Short: "Show what was saved at registries, and by whom",
		Long: `Show how many pulls and bytes were saved at registries in the last days, and how much longer clients would have waited: by registry,
repository, group, user and network. Pulls are counted as Docker Hub counts them: one for each platform of an image. A pull is saved if
that manifest came from the cache. What tidepool has spent itself, such as for warm, is listed under the name tidepool.

Networks get names under networks in the server's configuration. With a price, each row shows what its saved bytes are worth.

The waiting time is an estimate by the speed of downloads that came from registries.

--missing lists clients that do not use the cache any more: those that pulled on three days and then not for a week, and those that were
refused and did not try again.`,
		Example: "  tidepool report --since 7d\n  tidepool report --price 0.09\n  tidepool report --missing",
		Args:    noArguments,
	}
	find, asJSON, here := adminClientFlag(cmd), output(cmd), hereFlag(cmd, "only what this member of the cluster has served")
	since := cmd.Flags().String("since", "30d", "`DAYS` to add up, as 7d or 2w; 30d at most")
	price := cmd.Flags().Float64("price", 0, "`PRICE` of a gigabyte from a registry, to show what was saved "+
		"(default: uplink.price of the server's configuration)")
	missing := cmd.Flags().Bool("missing", false, "list the clients that do not use the cache any more")
	rows := cmd.Flags().Int("rows", 10, "`N` longest rows of each table; 0: all")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		days, err := wholeDays(*since)
		switch {
		case err != nil || days < 1 || days > 30:
			return usageError{fmt.Errorf("--since: %q is not a number of days from 1d to 30d, as 7d or 2w", *since)}
		case !(*price >= 0) || *rows < 0:
			return usageError{errors.New("--price and --rows are not negative")}
		}
		if *missing {
			return show(cmd, find, "/api/v1/clients", nil, *asJSON, func(out io.Writer, doc server.MissingClients) error {
				return errors.Join(showMissing(out, doc), sayLacking(cmd.ErrOrStderr(), doc.Silent))
			})
		}
		return show(cmd, find, pathFor("/api/v1/report?days="+strconv.Itoa(days), *here), nil, *asJSON, func(out io.Writer, r server.Report) error {
			if !cmd.Flags().Changed("price") {
				*price = r.Price
			}
			return errors.Join(showReport(out, r, *price, *rows), sayLacking(cmd.ErrOrStderr(), r.Silent))
		})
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

func showReport(out io.Writer, r server.Report, price float64, most int) error {
	sum := r.Sum
	fmt.Fprintf(out, "In %s, %s and %s were not requested from registries", counting(r.Days, "day"), counting(int(sum.Saved.Pulls), "pull"),
		humanize.IBytes(sum.Saved.Bytes))
	if r.Seconds >= 1 {
		fmt.Fprintf(out, ", for which clients would have waited about %s longer", time.Duration(r.Seconds*float64(time.Second)).Round(time.Second))
	}
	fmt.Fprintf(out, ".\n%s went to registries.\n", counting(int(sum.Spent), "pull"))
	if r.ByDeltas > 0 {
		fmt.Fprintf(out, "Deltas of new layers saved another %s.\n", humanize.IBytes(r.ByDeltas))
	}
	if price > 0 {
		fmt.Fprintf(out, "At %g a gigabyte that is %.2f saved.\n", price, price*float64(sum.Saved.Bytes+r.ByDeltas)/1e9)
	}
	if first := time.Now().AddDate(0, 0, -r.Days); r.Since.After(first) {
		fmt.Fprintf(out, "Counting began on %s.\n", r.Since.UTC().Format(time.DateOnly))
	}
	table, columns := newTable(out), 4
	if price > 0 {
		columns++
	}
	for _, part := range []struct {
		title string
		rows  []metrics.TrafficRow
	}{{"REGISTRY", r.Upstreams}, {"REPOSITORY", r.Repositories}, {"GROUP", r.Groups}, {"USER", r.Users},
		{"NAMED NETWORK", r.Networks}, {"NETWORK", r.Clients}} {
		if len(part.rows) == 0 {
			continue
		}
		table.row()
		table.row([]any{part.title, "SAVED", "PULLS SAVED", "PULLS SPENT", "WORTH"}[:columns]...)
		for i, row := range part.rows {
			if most > 0 && i == most {
				fmt.Fprintf(table, "and %d more\t\t\t\n", len(part.rows)-most)
				break
			}
			worth := fmt.Sprintf("%.2f", price*float64(row.Saved.Bytes)/1e9)
			table.row([]any{row.Name, humanize.IBytes(row.Saved.Bytes), comma(row.Saved.Pulls), comma(row.Spent), worth}[:columns]...)
		}
	}
	return table.Flush()
}

func showMissing(out io.Writer, doc server.MissingClients) error {
	fmt.Fprintf(out, "%d of %s do not use the cache any more.\n", len(doc.Missing), counting(doc.Known, "client"))
	if doc.Hidden > 0 {
		fmt.Fprintf(out, "%s came by way of a proxy that does not say whose they are: see access.trusted_proxies.\n",
			counting(int(min(doc.Hidden, 1<<31)), "request"))
	}
	if len(doc.Missing) == 0 {
		return nil
	}
	fmt.Fprintln(out)
	table := newTable(out, "CLIENT", "LAST PULL", "DAYS", "WHY")
	for _, c := range doc.Missing {
		table.row(c.Client, minute(c.Last), c.Days, c.Why)
	}
	return table.Flush()
}
