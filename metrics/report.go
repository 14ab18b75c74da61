package metrics

import (
	"cmp"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// noLogin is the name of the row for clients that have not logged in.
const noLogin = "no login"

// fetched is what clients got from upstreams while they waited.
type fetched struct {
	Bytes  uint64 `json:"bytes"`
	Millis uint64 `json:"milliseconds"`
}

func (f fetched) plus(o fetched) fetched { return fetched{f.Bytes + o.Bytes, f.Millis + o.Millis} }

// Traffic is what was saved and spent at upstreams in the last days.
type Traffic struct {
	Schema int        `json:"schema"`
	Days   int        `json:"days"`  // including today
	Since  time.Time  `json:"since"` // when counting began, if that is later
	Sum    TrafficRow `json:"sum"`
	// Seconds is how much longer clients would have waited for the saved bytes, by the speed of those that came from upstreams; 0:
	// none did.
	Seconds      float64      `json:"saved_seconds"`
	ByDeltas     uint64       `json:"saved_by_deltas_bytes,omitempty"` // what layers would have needed more than their deltas; not in Sum
	Upstreams    []TrafficRow `json:"upstreams"`
	Repositories []TrafficRow `json:"repositories"`
	Clients      []TrafficRow `json:"clients"` // by their networks
	Users        []TrafficRow `json:"users"`   // by their logins; null: the client may not see them
	Groups       []TrafficRow `json:"groups"`  // a user counts in each of the groups; null as well
}

// TrafficRow is a part of it.
type TrafficRow struct {
	Name  string `json:"name,omitempty"`
	Saved Sum    `json:"saved"`
	Spent uint64 `json:"spent_pulls"` // manifests that were requested from the upstream

	Served     uint64 `json:"served_bytes"`     // sent to clients: Saved.Bytes, Downloaded and Pushed
	Downloaded uint64 `json:"downloaded_bytes"` // came from the upstream while a client waited; prefetching is not included
	Pushed     uint64 `json:"pushed_bytes"`     // pushed and imported content, which has no upstream
}

func (r *TrafficRow) add(other TrafficRow) {
	r.Saved = r.Saved.Plus(other.Saved)
	r.Spent += other.Spent
	r.Downloaded += other.Downloaded
	r.Pushed += other.Pushed
	r.Served = r.Saved.Bytes + r.Downloaded + r.Pushed
}

// Traffic returns what was saved and spent in the last days, of which there are at most 30.
func (s *Saved) Traffic(days int) Traffic {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.addRecent()
	days = max(1, min(days, savedDays))
	r := Traffic{Schema: 1, Days: days, Since: s.sums.Since}
	first := s.now().UTC().AddDate(0, 0, 1-days).Format(time.DateOnly)
	for i, to := range r.tables()[:len(s.sums.tables())] {
		*to = []TrafficRow{} // for an empty list in JSON, not null
		for name, of := range *s.sums.tables()[i] {
			sums := of.report(name, first)
			row := TrafficRow{Name: name}
			row.add(TrafficRow{Saved: sums.Last, Spent: sums.Spent, Downloaded: sumSince(of.Downloaded, first), Pushed: sumSince(of.Pushed, first)})
			if row != (TrafficRow{Name: name}) {
				*to = append(*to, row)
			}
		}
	}
	var all fetched
	for day, f := range s.sums.Fetched {
		if day >= first {
			all = all.plus(f)
		}
	}
	r.ByDeltas = sumSince(s.sums.ByDeltas, first)
	r.Sum = sumOf(r.Upstreams)
	if all.Bytes > 0 {
		r.Seconds = float64(r.Sum.Saved.Bytes) * float64(all.Millis) / 1000 / float64(all.Bytes)
	}
	r.sort()
	return r
}

func (r *Traffic) tables() []*[]TrafficRow {
	return []*[]TrafficRow{&r.Upstreams, &r.Repositories, &r.Clients, &r.Users, &r.Groups}
}

func sumOf(rows []TrafficRow) (all TrafficRow) {
	for _, row := range rows {
		all.add(row)
	}
	return all
}

// InGroups adds the sums of groups. groupsOf returns those of a row of Users.
func (r *Traffic) InGroups(groupsOf func(user string) []string) { r.Groups = SumsBy(r.Users, groupsOf) }

// SumsBy adds each row to the sums of the names that namesOf returns for it. The largest sums come first.
func SumsBy(rows []TrafficRow, namesOf func(row string) []string) []TrafficRow {
	sums := []TrafficRow{}
	for _, row := range rows {
		for _, name := range namesOf(row.Name) {
			i := slices.IndexFunc(sums, func(sum TrafficRow) bool { return sum.Name == name })
			if i < 0 {
				i, sums = len(sums), append(sums, TrafficRow{Name: name})
			}
			sums[i].add(row)
		}
	}
	slices.SortFunc(sums, mostSavedFirst)
	return sums
}

func (r *Traffic) sort() {
	for _, rows := range r.tables() {
		slices.SortFunc(*rows, mostSavedFirst)
	}
}

func mostSavedFirst(a, b TrafficRow) int {
	return cmp.Or(cmp.Compare(b.Saved.Bytes, a.Saved.Bytes), cmp.Compare(b.Saved.Pulls, a.Saved.Pulls),
		cmp.Compare(b.Spent, a.Spent), cmp.Compare(a.Name, b.Name))
}

// Add adds what another server saved.
func (r *Traffic) Add(o Traffic) {
	r.Since = system.Earlier(r.Since, o.Since)
	r.Seconds += o.Seconds
	r.ByDeltas += o.ByDeltas
	if r.Users == nil {
		o.Users, o.Groups = nil, nil
	}
	others := o.tables()
	for i, rows := range r.tables() {
		at := map[string]int{}
		for k, row := range *rows {
			at[row.Name] = k
		}
		for _, more := range *others[i] {
			k, known := at[more.Name]
			if !known {
				k = len(*rows)
				*rows = append(*rows, TrafficRow{Name: more.Name})
			}
			(*rows)[k].add(more)
		}
	}
	r.Sum = sumOf(r.Upstreams)
	r.sort()
}
