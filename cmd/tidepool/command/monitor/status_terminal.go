package monitor

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/metrics"
)

// overview is the status for a person: three lines that answer the usual questions, what needs attention, and then the details.
type overview struct {
	health.Status
	clients []setup.Installation
}

func (o overview) write(out cli.Terminal, colour bool) error {
	out.Now = o.Now // the server's clock made the times
	p, attention, details := newPage(out), newPage(out), newPage(out)
	p.health(o.Status)
	o.hitRate(p)
	o.readiness(p)

	attention.problems(o.Problems)
	attention.localClients(o.clients)
	details.totals(o.Status)
	details.tables(o.Status, details.atRisk)
	details.deltas(o.Deltas)
	p.addUnder("Needs attention", attention)
	p.addUnder("Details", details)
	return p.write(out, colour)
}

func (p page) health(s health.Status) {
	width := math.MaxInt
	if p.terminal != nil {
		width = p.terminal.Width
	}
	var parts []string
	for _, x := range s.Problems {
		for _, part := range x.Parts {
			if x.Level != health.Info && !slices.Contains(parts, part) {
				parts = append(parts, part)
			}
		}
	}
	switch {
	case len(parts) > 0 && s.Problems[0].Level == health.Critical:
		p.row(bad, "Health", "failing: "+fitting(parts, width))
	case len(parts) > 0:
		p.row(fair, "Health", "degraded: "+fitting(parts, width))
	case slices.ContainsFunc(s.Upstreams, func(u upstreams.UpstreamStatus) bool { return u.Offline }):
		p.row(good, "Health", "ok, in offline mode")
	default:
		p.row(good, "Health", "ok")
	}
}

// fitting returns the names, or only the most urgent if they would not fit on the health line.
func fitting(names []string, width int) string {
	if list := strings.Join(names, ", "); len("Hit rate  degraded: ")+len(list) <= width || len(names) == 1 {
		return list
	}
	return fmt.Sprintf("%s and %d more", names[0], len(names)-1)
}

func (o overview) hitRate(p page) {
	all := responses(o.Hits)
	if all == 0 {
		p.row(plainly, "Hit rate", "no upstream content served since startup")
		return
	}
	p.row(plainly, "Hit rate", fmt.Sprintf("%s of %s responses since startup", percent(float64(all-o.Hits.Upstream), float64(all)), comma(all)))
}

func responses(h metrics.Hits) uint64 { return h.Memory + h.Disk + h.Flight + h.Peer + h.Upstream }

func (o overview) readiness(p page) {
	r := o.Outage
	if r == nil || r.InUse+r.Evicted == 0 && len(r.Silent) == 0 {
		p.row(plainly, "Outage", "no images are known to be in use")
		return
	}
	m, text := good, survivors(o.Status)
	if r.Safe < r.InUse {
		m = fair
	}
	if len(r.Silent) > 0 {
		m, text = fair, text+" (incomplete)"
	}
	p.row(m, "Outage", text)
}

func (p page) problems(all []health.Problem) {
	for _, x := range all {
		p.gap()
		if !x.Since.IsZero() {
			x.Title += " (since " + x.Since.UTC().Format(time.RFC3339) + ")"
		}
		p.row(map[string]severity{health.Critical: bad, health.Warning: fair}[x.Level], fmt.Sprintf("%-8s", x.Level), x.Title)
		for _, detail := range x.Details {
			p.row(plainly, "", detail)
		}
		p.row(plainly, "", x.Remedy)
		if strings.Contains(x.Command, "@") {
			p.values(plainly, "$ "+x.Command) // outside the columns, which would shorten or split its digest
		} else if x.Command != "" {
			p.row(plainly, "", "$ "+x.Command)
		}
	}
}

// totals shows in a line each what a pipe gets as tables.
func (p page) totals(s health.Status) {
	p.row(plainly, "Server", fmt.Sprintf("tidepool %s, up %s, %s in progress", s.Version, cli.Roughly(s.Now.Sub(s.Started)),
		cli.Count(s.Downloads, "download")))
	var sources []string
	for _, tier := range hitsByTier(s.Hits) {
		if tier.n > 0 {
			sources = append(sources, comma(tier.n)+" from "+tier.name)
		}
	}
	if len(sources) > 0 {
		p.row(plainly, "Responses", strings.Join(sources, ", "))
	}
	label := "Saved"
	for _, period := range savingsByPeriod(s.Saved) {
		if label == "" && period.sum == s.Saved.Start { // a new server would show the same line three times
			continue
		}
		p.row(plainly, label, fmt.Sprintf("%s and %s, %s", humanize.IBytes(period.sum.Bytes), pullCount(period.sum.Pulls), period.name))
		label = ""
	}
	if s.Outage != nil && outageSummary(s) != survivors(s) {
		p.row(plainly, "Outage", outageSummary(s))
	}
	p.scope(s.Cluster)
}

func pullCount(n uint64) string {
	if n == 1 {
		return "1 pull"
	}
	return comma(n) + " pulls"
}

// addUnder appends a part with a title, unless it is empty.
func (p page) addUnder(title string, part page) {
	rows := *part.rows
	if len(rows) == 0 {
		return
	}
	if len(rows[0].cells) == 0 { // the gap before its first table
		rows = rows[1:]
	}
	p.gap()
	p.row(heading, title)
	*p.rows = append(*p.rows, rows...)
}
