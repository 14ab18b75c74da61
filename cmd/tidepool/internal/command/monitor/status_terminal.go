package monitor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/healthz"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
)

// overview is the status for a person: three lines that answer the usual questions, what needs attention, and then the details.
type overview struct {
	server.Status
	failures []healthz.Failure
	clients  []setup.Installation
}

func (o overview) write(out cli.Terminal, colour bool) error {
	o.Complete()
	out.Now = o.Now // the server's clock made the times
	o.failures = slices.DeleteFunc(slices.Clone(o.failures), isOffline)
	p, attention, details := newPage(out), newPage(out), newPage(out)
	o.health(p)
	o.hitRate(p)
	o.readiness(p)

	attention.failedChecks(o.failures)
	details.totals(o.Status)
	for _, section := range o.sections() {
		part := newPage(out)
		section.show(part)
		if part.needsAttention() && !section.hasHealthCheck {
			attention.add(part)
		} else {
			details.add(part)
		}
	}
	p.addUnder("Needs attention", attention)
	p.addUnder("Details", details)
	return p.write(out, colour)
}

// section is a part of the status. It moves up if it has a warning, unless a failed health check reports that there already.
type section struct {
	show           func(page)
	hasHealthCheck bool
}

func (o overview) sections() []section {
	s := o.Status
	return []section{
		{func(p page) { p.tiers(s) }, true},
		{func(p page) { p.upstreams(s) }, true},
		{func(p page) { p.losses(s) }, false}, // its table has the remedies
		{func(p page) { p.limits(s) }, false},
		{func(p page) { p.spenders(s) }, true},
		{func(p page) { p.heldBack(s) }, true},
		{func(p page) { p.logins(s.Logins, s.Now) }, false},
		{func(p page) { p.waiting(s.Waiting) }, false},
		{func(p page) { p.rejected(s) }, false},
		{func(p page) { p.vanished(s.Vanished) }, false},
		{func(p page) { p.atRisk(s) }, false},
		{func(p page) { p.nodes(s.Nodes) }, false},
		{func(p page) { p.localClients(o.clients) }, false},
		{func(p page) { p.members(s.Cluster, s.Now) }, false},
		{func(p page) { p.cluster(s.Cluster) }, true},
		{func(p page) { p.deltas(s.Deltas) }, true}, // a failed delta is fetched in full, and needs nobody
	}
}

// isOffline reports whether a check fails only because the operator has switched its upstream offline.
func isOffline(f healthz.Failure) bool {
	return strings.HasPrefix(f.Name, "upstream ") && strings.HasPrefix(f.State, server.StateOffline+":")
}

func (o overview) health(p page) {
	m, text := good, "ok"
	var names []string
	for _, f := range o.failures {
		names = append(names, f.Name)
	}
	switch {
	case slices.ContainsFunc(o.failures, func(f healthz.Failure) bool { return !f.IsMild }):
		m, text = bad, "failing: "+fitting(names, p.terminal.Width)
	case len(names) > 0:
		m, text = fair, "degraded: "+fitting(names, p.terminal.Width)
	case slices.ContainsFunc(o.Upstreams, func(u server.UpstreamStatus) bool { return u.Offline }):
		text = "ok, in offline mode"
	}
	p.row(m, "Health", text)
}

// fitting returns the names, or their number if they would not fit on the health line.
func fitting(names []string, width int) string {
	if list := strings.Join(names, ", "); len("Hit rate  degraded: ")+len(list) <= width {
		return list
	}
	return cli.Count(len(names), "check")
}

func (o overview) hitRate(p page) {
	all := responses(o.Hits)
	if all == 0 {
		p.row(plainly, "Hit rate", "no pulls since startup")
		return
	}
	p.row(plainly, "Hit rate", fmt.Sprintf("%s of %s responses since startup", percent(float64(all-o.Hits.Upstream), float64(all)), comma(all)))
}

func responses(h server.Hits) uint64 { return h.Memory + h.Disk + h.Flight + h.Peer + h.Upstream }

func (o overview) readiness(p page) {
	r := o.Outage
	if r == nil || r.InUse == 0 && len(r.Silent) == 0 {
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

func (p page) failedChecks(all []healthz.Failure) {
	for _, f := range all {
		m := bad
		if f.IsMild {
			m = fair
		}
		p.row(m, f.Name, f.State)
	}
}

// totals shows in a line each what a pipe gets as tables.
func (p page) totals(s server.Status) {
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
