package monitor

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/buckets"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/metrics"
)

// screen writes a status as text for a pipe or a file. Scripts may read its tables, so their order and formats do not change.
func screen(out io.Writer, s health.Status, colour bool) error {
	p := newPage(out)
	p.row(plainly, fmt.Sprintf("tidepool %s, up %s, %s in progress", s.Version, lasting(s.Now.Sub(s.Started)), cli.Count(s.Downloads, "download")))
	p.scope(s.Cluster)
	p.gap()
	p.health(s)
	p.problems(s.Problems)
	p.hits(s.Hits, s.Cluster != nil)
	p.saved(s.Saved)
	p.deltas(s.Deltas)
	p.tables(s, p.outage)
	return p.write(out, colour)
}

// tables writes what a terminal and a pipe have in common.
func (p page) tables(s health.Status, outage func(health.Status)) {
	p.tiers(s)
	p.upstreams(s)
	p.limits(s)
	p.spenders(s)
	p.heldBack(s)
	p.logins(s.Logins, s.Now)
	p.waiting(s.Waiting)
	p.rejected(s)
	p.losses(s)
	p.vanished(s.Vanished)
	outage(s)
	p.nodes(s.Nodes)
	p.members(s.Cluster, s.Now)
	p.cluster(s.Cluster)
}

func (p page) scope(c *members.ClusterStatus) {
	if c != nil {
		p.row(plainly, "Responses, savings, storage and upstreams are those of member "+c.Self+"; tidepool report covers the whole cluster.")
	}
}

// clientsHere writes the local clients' table by itself.
func clientsHere(out io.Writer, all []setup.Installation, colour bool) error {
	p := newPage(out)
	p.localClients(all)
	return p.write(out, colour)
}

// localClients shows which clients that setup has configured do not read that, and why.
func (p page) localClients(all []setup.Installation) {
	begin := sync.OnceFunc(func() { p.head("LOCAL CLIENT", "POINTS TO", "STATE") })
	for _, c := range all {
		problems := c.Others
		if c.Err != nil {
			problems = []string{c.Err.Error()}
		}
		for _, problem := range problems {
			begin()
			p.row(bad, c.Client, c.Address, problem)
		}
	}
}

const anotherMember = "another member"

type tierHits struct {
	name string
	n    uint64
}

func hitsByTier(h metrics.Hits) []tierHits {
	return []tierHits{{"memory", h.Memory}, {"disk", h.Disk}, {"a download in progress", h.Flight}, {anotherMember, h.Peer}, {"upstream", h.Upstream}}
}

func (p page) hits(h metrics.Hits, members bool) {
	p.head("RESPONSES FROM", "COUNT", "SHARE")
	for _, tier := range hitsByTier(h) {
		if tier.name != anotherMember || members {
			p.row(plainly, tier.name, comma(tier.n), percent(float64(tier.n), float64(responses(h))))
		}
	}
}

type savings struct {
	name string
	sum  metrics.Sum
}

func savingsByPeriod(s reports.SavedStatus) []savings {
	return []savings{{"since startup", s.Start}, {"last 30 days", s.Last}, {"since " + s.Since.UTC().Format(time.DateOnly), s.Ever}}
}

func (p page) saved(s reports.SavedStatus) {
	p.head("SAVED", "PULLS", "BYTES")
	for _, period := range savingsByPeriod(s) {
		p.row(plainly, period.name, comma(period.sum.Pulls), humanize.IBytes(period.sum.Bytes))
	}
}

// waiting shows the tags that do not give what their registries name.
func (p page) waiting(all []newimages.WaitingImage) {
	if len(all) > 0 {
		p.head("QUARANTINED IMAGE", "RELEASE TIME", "CLIENTS GET")
	}
	for _, x := range all {
		m, from, gives := fair, any("after tidepool admit"), "the previous image"
		if !x.From.IsZero() {
			from = x.From
		}
		switch {
		case x.DryRun:
			m, gives = good, "the new one (dry_run)"
		case x.Served == "":
			m, gives = bad, "an error"
		}
		if x.Scan != nil {
			gives += " (" + x.Scan.String() + ")"
		}
		p.values(m, x.Image, from, gives)
	}
}

// rejected shows the images that a scanner has rejected but that nothing blocks.
func (p page) rejected(s health.Status) {
	if len(s.Rejected) > 0 {
		p.head("REJECTED BUT STILL SERVED")
	}
	for _, x := range s.Rejected {
		p.row(bad, x.Scan.String()+"; to block it: tidepool recall "+x.Image+" --because REASON")
	}
}

func (p page) deltas(n *metrics.Deltas) {
	if n == nil {
		return
	}
	p.head("DELTAS", "LAYERS", "BYTES", "SAVED")
	if n.Received > 0 {
		p.row(plainly, "received", comma(n.Applied), humanize.IBytes(n.Received), humanize.IBytes(n.Saved))
	}
	if n.Failed > 0 {
		p.row(fair, "failed, fetched in full", comma(n.Failed), "", "")
	}
	if n.Made+n.Sent > 0 {
		p.row(plainly, "computed and sent", comma(n.Made), humanize.IBytes(n.Sent), "")
	}
}

func (p page) tiers(s health.Status) {
	p.head("STORAGE", "USED", "BUDGET", "SHARE", "STATE")
	tier := func(name string, t health.TierStatus) {
		m, state := good, "ok"
		switch {
		case t.Error != "":
			m, state = bad, t.Error
		case t.Scanned != nil && !*t.Scanned:
			state = "ok, still scanning the data directory"
		case t.Entries != nil:
			state = "ok, " + humanize.Comma(int64(*t.Entries)) + " objects"
		}
		if t.Pinned != nil && *t.Pinned > t.Pushed {
			state += ", " + cli.Size(*t.Pinned-t.Pushed) + " pinned"
		}
		if t.PushLimit > 0 {
			state += ", " + cli.Size(t.Pushed) + " of at most " + cli.Size(t.PushLimit) + " pushed"
		} else if t.Pushed > 0 {
			state += ", " + cli.Size(t.Pushed) + " pushed"
		}
		state += partsOfPushed(t)
		p.row(m, name, cli.Size(t.Used), cli.Size(t.Budget), percent(float64(t.Used), float64(t.Budget)), state)
	}
	tier("on disk", s.Disk)
	tier("in memory", s.Memory)
	if b := s.Bucket; b != nil {
		p.bucket(*b)
	}
}

// partsOfPushed returns the end of a sentence about the pushed bytes, with those that no tag needs.
func partsOfPushed(t health.TierStatus) string {
	var parts []string
	add := func(n int64, what string) {
		if n > 0 {
			parts = append(parts, cli.Size(n)+" are "+what)
		}
	}
	add(t.Replaced, "images whose tags were pushed again")
	add(t.Deleted, "deleted images")
	add(t.Abandoned, "abandoned pushes")
	add(t.ByDigest, "images pushed only by digest")
	if parts == nil {
		return ""
	}
	return ", of which " + english.WordSeries(parts, "and")
}

func (p page) bucket(b buckets.BucketStatus) {
	p.head("BUCKET", "STATE")
	switch {
	case b.Error != "":
		p.row(bad, b.URL, "unavailable since "+b.Since.Format(time.RFC3339)+", so pushes wait: "+b.Error)
	case b.IgnoresConditions:
		p.row(fair, b.URL, "ok, but the object store ignores conditional writes, so immutable tags cannot be pushed")
	default:
		p.row(good, b.URL, "ok")
	}
	p.bucketState(b)
	if m := b.Moving; m != nil {
		text := fmt.Sprintf("%d of %d previously pushed images are in the bucket, %s of %s", m.Moved, m.Images, cli.Size(m.MovedBytes), cli.Size(m.Bytes))
		if m.Error != "" {
			p.row(fair, "", text+"; retrying: "+m.Error)
		} else {
			p.row(good, "", text)
		}
	}
	if n := b.Cached; n != nil {
		p.row(good, "  cached content", fmt.Sprintf("%s objects read, %s missing, %s uploaded, %s dropped", comma(n.Found), comma(n.Missing),
			comma(n.Uploaded), comma(n.Dropped)))
	}
}

func (p page) bucketState(b buckets.BucketStatus) {
	if len(b.Unread) > 0 {
		p.row(bad, "  unknown so far", strings.Join(b.Unread, ", "))
	}
	p.row(plainly, "  instance", b.Instance)
	label := "  only on disk"
	for kinds := range slices.Chunk(b.OnlyOnDisk, 3) {
		p.row(plainly, label, strings.Join(kinds, "; "))
		label = ""
	}
}

func (p page) upstreams(s health.Status) {
	var unasked []string
	begin := sync.OnceFunc(func() { p.head("UPSTREAM", "ENDPOINT", "REQUESTS", "FAILED", "RECEIVED", "DOWNLOADS", "STATE") })
	for _, u := range s.Upstreams {
		if !slices.ContainsFunc(u.Endpoints, func(e upstreams.EndpointStatus) bool { return e.State != upstreams.StateUnasked }) {
			unasked = append(unasked, u.Name)
			continue
		}
		begin()
		counts := []string{u.Name, "", comma(u.Requests), comma(u.Failures), humanize.IBytes(u.Received), fmt.Sprint(u.Downloads)}
		for _, e := range u.Endpoints {
			counts[1] = e.URL
			state := e.Describe()
			if p.terminal != nil {
				state = e.State // the reason is among the problems
			}
			p.row(severityOf(e.State), append(counts, state)...)
			counts = make([]string, len(counts)) // they are the upstream's, not each endpoint's
		}
	}
	if len(unasked) > 0 {
		p.head(upstreams.StateUnasked + ": " + strings.Join(unasked, ", "))
	}
}

func severityOf(state string) severity {
	switch state {
	case upstreams.StateDown:
		return bad
	case upstreams.StateOffline, upstreams.StateLogin, upstreams.StateSlow, upstreams.StateUntested:
		return fair
	}
	return good
}

// limits writes the known limits of upstreams: what is left, whose they are, and when they end.
func (p page) limits(s health.Status) {
	begin := sync.OnceFunc(func() { p.head("RATE LIMIT", "UPSTREAM", "ACCOUNT", "REMAINING", "STATE") })
	for _, u := range s.Upstreams {
		for _, e := range u.Endpoints {
			of := u.Name
			if len(u.Endpoints) > 1 {
				of += " at " + e.URL
			}
			for _, a := range e.Accounts {
				begin()
				p.pulls(of, a, s.Now)
			}
			if e.Pace != nil || !e.Quiet.IsZero() {
				begin()
				p.requests(of, e, s.Now)
			}
		}
	}
}

// logins writes what has to be done about logins.
func (p page) logins(s *logins.LoginStatus, now time.Time) {
	if s == nil {
		return
	}
	p.head("CREDENTIALS", "NAME", "STATE")
	for _, f := range s.Faults {
		p.row(bad, "access."+f.Key, shortened(f.Names), f.Message)
	}
	for _, e := range s.Ending {
		m, state := fair, "expires "+when(e.Until, now)
		if !e.Until.After(now) {
			m, state = bad, "expired at "+e.Until.UTC().Format(time.RFC3339)
		}
		p.row(m, e.Kind, e.Name, state)
	}
}

// shortened returns the first names of a list.
func shortened(names []string) string {
	const most = 5
	if len(names) > most {
		names = append(slices.Clip(names[:most]), "...")
	}
	return strings.Join(names, ", ")
}

func (p page) pulls(of string, a upstreams.AccountStatus, now time.Time) {
	m, state, left := good, "ok", "not reported"
	if a.Limit != nil && a.Remaining != nil {
		left = fmt.Sprintf("%s of %s", humanize.Comma(int64(*a.Remaining)), humanize.Comma(int64(*a.Limit)))
		if *a.Remaining == 0 {
			m, state = bad, "used up"
		}
	}
	if !a.Ends.IsZero() {
		m, state = fair, "used up "+when(a.Ends, now)+" at the current rate"
	}
	if !a.Blocked.IsZero() {
		m, state = bad, "no pulls until "+until(a.Blocked, now)
	}
	who := a.Account
	if a.Source != "" && a.Source != who {
		who = strings.TrimPrefix(who+", "+a.Source, ", ")
	}
	p.row(m, "pulls", of, cmp.Or(who, "this address"), left, state)
}

func (p page) requests(of string, e upstreams.EndpointStatus, now time.Time) {
	m, state, left := good, "ok", "not reported"
	if e.Pace != nil {
		left = fmt.Sprintf("at most %s in %s", humanize.Comma(int64(e.Pace.Requests)), lasting(time.Duration(e.Pace.Window*float64(time.Second))))
	}
	if !e.Quiet.IsZero() {
		m, state = bad, "no requests until "+until(e.Quiet, now)
	}
	p.row(m, "requests", of, "this address", left, state)
}

// when returns a time and how far away it is.
func when(t, now time.Time) string { return "at " + until(t, now) }

func until(t, now time.Time) string {
	return fmt.Sprintf("%s (in %s)", t.UTC().Format(time.RFC3339), lasting(t.Sub(now)))
}

// lasting returns a duration with at most two units.
func lasting(d time.Duration) string {
	const day = 24 * time.Hour
	d = max(0, d)
	switch {
	case d >= day:
		return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm%ds", d/time.Minute, d%time.Minute/time.Second)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

func percent(n, of float64) string {
	if of == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f %%", 100*n/of)
}

func comma(n uint64) string { return humanize.Comma(int64(min(n, 1<<62))) }
