package manage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/retention"
)

// purgeExpired runs tidepool purge --expired.
func purgeExpired(cmd *cobra.Command, args []string, find cli.AdminFinder, dryRun, yes, asJSON bool) error {
	flags := cmd.Flags()
	if len(args) > 0 || slices.ContainsFunc([]string{"file", "deleted", "here"}, flags.Changed) {
		return cli.Misuse(errors.New("--expired applies the rules to all repositories on all members: leave out images, --file, --deleted and --here"))
	}
	mustAsk := !yes && !dryRun
	if mustAsk && !cli.CanAnswer(cmd.InOrStdin()) {
		return cli.Misuse(errors.New("stdin is not a terminal: pass --yes to confirm, or --dry-run to see what would be removed"))
	}
	admin, err := find()
	if err != nil {
		return err
	}
	run := func(dryRun bool) (report retention.Report, err error) {
		_, err = admin.CallLong(cmd.Context(), http.MethodPost, retention.Path, retention.Order{DryRun: dryRun}, &report)
		return report, err
	}
	if mustAsk {
		preview, err := run(true)
		if err == nil {
			err = showExpired(cmd.ErrOrStderr(), preview)
		}
		if err != nil {
			return err
		}
		if sure, err := cli.Agrees(cmd, "Remove this?"); err != nil || !sure {
			return err
		}
	}
	report, err := run(dryRun)
	switch {
	case err != nil:
	case asJSON:
		err = cli.PrintJSON(cmd.OutOrStdout(), report)
	default:
		err = showExpired(cmd.OutOrStdout(), report)
	}
	if err == nil && len(report.Skipped)+len(report.Silent) > 0 {
		return cli.Partial(errors.New("not everything could be examined: resolve the cause, and run the command again"))
	}
	return err
}

func showExpired(out io.Writer, r retention.Report) error {
	grace := cli.Roughly(time.Duration(r.Grace * float64(time.Second)))
	when := map[string]string{retention.Now: "now", retention.AfterGrace: "in " + grace, retention.WithoutDryRun: "only without dry_run"}
	table := cli.NewTable(out, "TAG OR IMAGE", "RULE", "REMOVED")
	for _, x := range r.Expired {
		table.Row(x.Image, x.Rule, cmp.Or(when[x.When], x.When))
	}
	if err := table.Flush(); err != nil {
		return err
	}
	lines := slices.Concat(describeKept(r.Kept), r.Skipped)
	if len(r.Silent) > 0 {
		lines = append(lines, strings.Join(r.Silent, ", ")+" did not respond")
	}
	freed := fmt.Sprintf("%s now, and %s more after the grace period of %s", cli.Size(r.Freed), cli.Size(r.FreedLater), grace)
	switch {
	case len(r.Expired) == 0 && r.Freed+r.FreedLater == 0 && len(r.Skipped)+len(r.Silent) == 0:
		lines = append(lines, "nothing has expired")
	case r.DryRun:
		lines = append(lines, "would free "+freed+"; nothing has been removed")
	default:
		lines = append(lines, "freed "+freed)
	}
	if r.WithoutDryRun > 0 {
		lines = append(lines, "without dry_run, the rules would free another "+cli.Size(r.WithoutDryRun))
	}
	for _, line := range lines {
		fmt.Fprintln(out, cli.Printable(line))
	}
	return nil
}

// describeKept returns one line for each reason and client, because a scanner may keep thousands of tags.
func describeKept(kept []retention.Kept) (lines []string) {
	groups := map[string][]retention.Kept{}
	for _, x := range kept {
		reason := map[string]string{
			"pulled":   "pulled by " + cmp.Or(x.Client, "an unknown client"),
			"listed":   "on an in-use list, or standing in for a blocked image",
			"restored": "restored from a backup",
			"unknown":  "the records of earlier pulls are missing",
		}[x.Reason]
		reason = cmp.Or(reason, x.Reason)
		groups[reason] = append(groups[reason], x)
	}
	for _, reason := range slices.Sorted(maps.Keys(groups)) {
		tags := groups[reason]
		last := slices.MaxFunc(tags, func(a, b retention.Kept) int { return a.PulledAt.Compare(b.PulledAt) })
		what := last.Image
		if len(tags) > 1 {
			what += " and " + cli.Count(len(tags)-1, "other old tag")
		}
		if !last.PulledAt.IsZero() {
			reason += ", last at " + cli.Minute(last.PulledAt) + " UTC"
		}
		lines = append(lines, "keeping "+what+": "+reason)
	}
	return lines
}
