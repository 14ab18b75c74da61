package metrics

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// Sum is the saved upstream traffic. Pulls are manifests, other than indexes, that were served without requesting them from the upstream.
// Bytes were served without downloading them.
type Sum struct {
	Pulls uint64 `json:"pulls"`
	Bytes uint64 `json:"bytes"`
}

// Plus returns the sum of both.
func (s Sum) Plus(o Sum) Sum { return Sum{s.Pulls + o.Pulls, s.Bytes + o.Bytes} }

const (
	// savedDays is the number of days with their own sums, including today.
	savedDays = 30
	// maxSaved limits the rows per table, because clients choose repositories. Further names share one row.
	maxSaved = 1000
	otherRow = "other"
)

// Saved counts saved traffic by upstream, by repository and by client network. It has totals and sums for each of the
// last days.
type Saved struct {
	now func() time.Time

	mu         sync.Mutex // guards the fields below
	sums       savings
	sinceStart Sum                  // not saved
	byTier     map[string]responses // since the start
	changed    bool
	recent     map[served]*Count // of today, not in sums yet: a request needs only one entry here, and no text for it
	day        int64             // days since 1970
	today      string            // as a key of savedOf.Days
}

// served is who was served what.
type served struct{ upstream, repo, client, user string }

// Count is what responses count for.
type Count struct {
	Sent   uint64 // bytes sent to the client, whether they were saved or not
	Saved  Sum
	Pushed uint64 // the part of Sent that was pushed or imported
	Spent  uint64 // manifests that were requested from the upstream

	Tier    string        // where the content came from, or PushedTier; empty: this is no response
	User    string        // who the client is; empty: it has not logged in
	Fetched time.Duration // how long the client waited for bytes that came from the upstream; 0: none did
}

// savings is the file format of Saved.
type savings struct {
	Schema       int                 `json:"schema"`
	Since        time.Time           `json:"since"`
	Upstreams    map[string]*savedOf `json:"upstreams"`
	Repositories map[string]*savedOf `json:"repositories"`
	Clients      map[string]*savedOf `json:"clients"`
	Users        map[string]*savedOf `json:"users,omitempty"`     // by logins; earlier versions did not count them
	Fetched      map[string]fetched  `json:"fetched,omitempty"`   // by day
	Sent         map[string]uint64   `json:"sent,omitempty"`      // bytes to clients, by day
	ByDeltas     map[string]uint64   `json:"by_deltas,omitempty"` // bytes that deltas have saved, by day
}

// savedOf is one row: the total, and the sums by day (2006-01-02, UTC).
type savedOf struct {
	Sum
	Days map[string]Sum `json:"days,omitempty"`
	// Spent are the manifests that were requested from the upstream, by day. They count against its pull limit.
	Spent map[string]uint64 `json:"spent,omitempty"`
	// Downloaded are the bytes that clients got from the upstream, by day. Versions before 1.3 did not count them.
	Downloaded map[string]uint64 `json:"downloaded,omitempty"`
	// Pushed are the bytes of pushed and imported content that clients got, by day.
	Pushed map[string]uint64 `json:"pushed,omitempty"`
}

// NewSaved continues from the output of Written. If that cannot be read, it returns an error and an empty Saved.
func NewSaved(written []byte, now func() time.Time) (*Saved, error) {
	s := &Saved{now: now, recent: map[served]*Count{}, byTier: noResponses()}
	var err error
	if len(written) > 0 {
		if err = json.Unmarshal(written, &s.sums); err == nil && s.sums.Schema != 1 {
			err = fmt.Errorf("its schema is %d, not 1", s.sums.Schema)
		}
	}
	if err != nil || len(written) == 0 {
		s.sums = savings{Schema: 1, Since: now().UTC()}
	}
	for _, table := range s.sums.tables() {
		if *table == nil {
			*table = map[string]*savedOf{}
		}
		maps.DeleteFunc(*table, func(_ string, row *savedOf) bool { return row == nil })
	}
	return s, err
}

func (b *savings) tables() []*map[string]*savedOf {
	return []*map[string]*savedOf{&b.Upstreams, &b.Repositories, &b.Clients, &b.Users}
}

// Add counts what one response saved.
func (s *Saved) Add(upstream, repo, client string, sum Sum) {
	s.Count(upstream, repo, client, Count{Saved: sum})
}

// Count counts one response.
func (s *Saved) Count(upstream, repo, client string, c Count) {
	now := s.now().Unix() / 86400
	s.mu.Lock()
	defer s.mu.Unlock()
	if now != s.day || len(s.recent) >= maxSaved {
		s.addRecent()
		s.day, s.today = now, time.Unix(now*86400, 0).UTC().Format(time.DateOnly)
	}
	if c.Fetched > 0 {
		s.sums.Fetched = addDay(s.sums.Fetched, s.today, fetched{c.Sent, uint64(c.Fetched.Milliseconds())}, fetched.plus)
	}
	key := served{upstream, repo, client, c.User}
	sum := s.recent[key]
	if sum == nil {
		sum = &Count{}
		s.recent[key] = sum
	}
	sum.Sent += c.Sent
	sum.Saved = sum.Saved.Plus(c.Saved)
	sum.Pushed += c.Pushed
	sum.Spent += c.Spent
	if r, isResponse := s.byTier[c.Tier]; isResponse {
		s.byTier[c.Tier] = responses{r.count + 1, r.bytes + c.Sent}
	}
	s.sinceStart = s.sinceStart.Plus(c.Saved)
	s.changed = true
}

// addRecent adds the recent counts to the sums. s.mu must be held.
func (s *Saved) addRecent() {
	for by, c := range s.recent {
		s.sums.Sent = addDay(s.sums.Sent, s.today, c.Sent, add)
		for i, name := range []string{by.upstream, by.upstream + "/" + by.repo, Network(by.client), cmp.Or(by.user, noLogin)} {
			r := row(*s.sums.tables()[i], name)
			r.Sum = r.Plus(c.Saved)
			r.Days = addDay(r.Days, s.today, c.Saved, Sum.Plus)
			r.Spent = addDay(r.Spent, s.today, c.Spent, add)
			r.Downloaded = addDay(r.Downloaded, s.today, c.Sent-min(c.Sent, c.Saved.Bytes+c.Pushed), add)
			r.Pushed = addDay(r.Pushed, s.today, c.Pushed, add)
		}
	}
	clear(s.recent)
}

func add(a, b uint64) uint64 { return a + b }

// sumSince adds up the days from first on.
func sumSince(days map[string]uint64, first string) (sum uint64) {
	for day, n := range days {
		if day >= first {
			sum += n
		}
	}
	return sum
}

// addDay adds n to the sum of a day, and deletes that of the oldest day if there are too many.
func addDay[N comparable](days map[string]N, day string, n N, plus func(a, b N) N) map[string]N {
	var none N
	if n == none {
		return days
	}
	if days == nil {
		days = map[string]N{}
	}
	days[day] = plus(days[day], n)
	if len(days) > savedDays { // dates in this format sort by time
		delete(days, slices.Min(slices.Collect(maps.Keys(days))))
	}
	return days
}

// OwnWork is the client, and the user, for whom pulls are counted that no client has caused.
const OwnWork = "tidepool"

// Network returns the network that a client is counted in. client is its IP address, or that network already.
func Network(client string) string {
	if client == OwnWork {
		return client
	}
	if p, err := netip.ParsePrefix(client); err == nil {
		return p.String()
	}
	ip, err := netip.ParseAddr(client)
	if err != nil {
		return "unknown"
	}
	ip = ip.Unmap().WithZone("")
	return netip.PrefixFrom(ip, NetworkBits(ip)).Masked().String()
}

// NetworkBits returns the length of the prefix of the network that an address is counted in.
func NetworkBits(ip netip.Addr) int {
	if ip.Is6() {
		return 64
	}
	return 24
}

// Day is what was sent to clients on a day, and what was saved at upstreams.
type Day struct {
	Day    string `json:"day"` // 2006-01-02, UTC
	Sent   uint64 `json:"sent_bytes"`
	Saved  Sum    `json:"saved"`
	Pushed uint64 `json:"pushed_bytes"` // of Sent
}

// Days returns the last savedDays days, the oldest first.
func (s *Saved) Days() []Day {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRecent()
	days := make([]Day, savedDays)
	for i := range days {
		d := &days[i]
		d.Day = s.now().UTC().AddDate(0, 0, i+1-savedDays).Format(time.DateOnly)
		for _, row := range s.sums.Upstreams {
			d.Saved = d.Saved.Plus(row.Days[d.Day])
			d.Pushed += row.Pushed[d.Day]
		}
		d.Sent = max(s.sums.Sent[d.Day], d.Saved.Bytes) // earlier versions did not count what was sent
	}
	return days
}

// row returns the row for key, or the common row if the table is full.
func row(table map[string]*savedOf, key string) *savedOf {
	if table[key] == nil && len(table) >= maxSaved {
		key = otherRow
	}
	r := table[key]
	if r == nil {
		r = &savedOf{}
		table[key] = r
	}
	return r
}

// Written returns the state for NewSaved, or nil if nothing has changed since the last call.
func (s *Saved) Written() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.changed {
		return nil
	}
	s.changed = false
	s.addRecent()
	b, _ := json.Marshal(s.sums) // it has only numbers and strings
	return b
}

// SavedRow is one row of a report.
type SavedRow struct {
	Name  string `json:"name"`
	Total Sum    `json:"total"`
	Last  Sum    `json:"last_30_days"`
	Spent uint64 `json:"spent_pulls_30_days"` // manifests that were requested from the upstream
}

// SavedReport lists the saved traffic, the largest sums first.
type SavedReport struct {
	Schema       int        `json:"schema"`
	Since        time.Time  `json:"since"`
	Upstreams    []SavedRow `json:"upstreams"`
	Repositories []SavedRow `json:"repositories"`
	Clients      []SavedRow `json:"clients"`
}

// Report returns the current sums.
func (s *Saved) Report() SavedReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRecent()
	r := SavedReport{Schema: 1, Since: s.sums.Since}
	first := s.now().UTC().AddDate(0, 0, 1-savedDays).Format(time.DateOnly)
	for i, to := range []*[]SavedRow{&r.Upstreams, &r.Repositories, &r.Clients} {
		*to = []SavedRow{} // for an empty list in JSON, not null
		for name, of := range *s.sums.tables()[i] {
			*to = append(*to, of.report(name, first))
		}
		slices.SortStableFunc(*to, largestFirst)
	}
	return r
}

// Add adds the sums of another server to a report.
func (r *SavedReport) Add(o SavedReport) {
	r.Since = system.Earlier(r.Since, o.Since)
	r.Upstreams, r.Repositories, r.Clients = addRows(r.Upstreams, o.Upstreams), addRows(r.Repositories, o.Repositories), addRows(r.Clients, o.Clients)
}

func addRows(rows, others []SavedRow) []SavedRow {
	at := map[string]int{}
	for i, row := range rows {
		at[row.Name] = i
	}
	for _, o := range others {
		i, known := at[o.Name]
		if !known {
			rows = append(rows, o)
			continue
		}
		row := &rows[i]
		row.Total, row.Last, row.Spent = row.Total.Plus(o.Total), row.Last.Plus(o.Last), row.Spent+o.Spent
	}
	slices.SortStableFunc(rows, largestFirst)
	return rows
}

// AddDays adds the sums of another server to those of the same days.
func AddDays(days, others []Day) {
	for _, o := range others {
		if i := slices.IndexFunc(days, func(d Day) bool { return d.Day == o.Day }); i >= 0 {
			days[i].Sent, days[i].Saved = days[i].Sent+o.Sent, days[i].Saved.Plus(o.Saved)
			days[i].Pushed += o.Pushed
		}
	}
}

// report returns the row with the sums since the day first.
func (r *savedOf) report(name, first string) SavedRow {
	row := SavedRow{Name: name, Total: r.Sum, Spent: sumSince(r.Spent, first)}
	for day, sum := range r.Days {
		if day >= first {
			row.Last = row.Last.Plus(sum)
		}
	}
	return row
}

func largestFirst(a, b SavedRow) int {
	return cmp.Or(cmp.Compare(b.Total.Pulls, a.Total.Pulls), cmp.Compare(b.Total.Bytes, a.Total.Bytes), cmp.Compare(a.Name, b.Name))
}

// Describe sends nothing, as that of collector.
func (s *Saved) Describe(chan<- *prometheus.Desc) {}

// Collect sends the sums since the start, and the totals by upstream. A crash sets the totals back to when they were last written. Prometheus
// takes that for a reset to zero, and so counts all that is left as new.
func (s *Saved) Collect(out chan<- prometheus.Metric) {
	s.mu.Lock()
	sinceStart, byTier := s.sinceStart, maps.Clone(s.byTier)
	s.mu.Unlock()
	all := sink{out: out}
	all.served(byTier)
	all.counter("saved_pulls_since_start_total", "Upstream pulls saved since the start, one for each platform of an image.",
		sinceStart.Pulls)
	all.counter("saved_bytes_since_start_total", "Bytes of upstreams' content served from the cache since the start.", sinceStart.Bytes)
	const notForRates = " A crash lowers it, so use the counter since the start in rate() and increase()."
	for _, r := range s.Report().Upstreams {
		to := all.with("upstream", r.Name)
		to.counter("saved_pulls_total", "Upstream pulls saved, one for each platform of an image, kept over restarts."+notForRates,
			r.Total.Pulls)
		to.counter("saved_bytes_total", "Bytes of upstreams' content served from the cache, kept over restarts."+notForRates, r.Total.Bytes)
	}
}
