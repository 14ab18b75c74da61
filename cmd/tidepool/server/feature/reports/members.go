package reports

import (
	"encoding/json"
	"maps"
	"sync"
	"time"
)

// transfers are the price of what is saved at upstreams: the bytes that a server has received from other members, and in the background.
type transfers struct {
	All        uint64 `json:"bytes"`
	OtherZones uint64 `json:"other_zones"`
	Background int64  `json:"background,omitempty"` // see Report.Background
}

// memberTraffic turns the counters of this process into daily sums that survive restarts.
type memberTraffic struct {
	counters func() transfers
	now      func() time.Time

	mu        sync.Mutex
	days      map[string]transfers // by date in UTC
	counted   transfers
	isUnsaved bool
}

func newMemberTraffic(saved []byte, counters func() transfers, now func() time.Time) (t *memberTraffic, err error) {
	t = &memberTraffic{counters: counters, now: now}
	if len(saved) > 0 {
		err = json.Unmarshal(saved, &t.days)
	}
	if t.days == nil {
		t.days = map[string]transfers{}
	}
	return t, err
}

// firstOf returns the date of the first of the last days, which include today.
func (t *memberTraffic) firstOf(days int) string {
	return t.now().UTC().AddDate(0, 0, 1-days).Format(time.DateOnly)
}

// update adds to today what is new in the counters. t.mu must be held.
func (t *memberTraffic) update() {
	current := t.counters()
	if current == t.counted {
		return
	}
	date := t.firstOf(1)
	today := t.days[date]
	today.All += current.All - t.counted.All
	today.OtherZones += current.OtherZones - t.counted.OtherZones
	today.Background += current.Background - t.counted.Background
	t.days[date] = today
	t.counted = current
	t.isUnsaved = true
	maps.DeleteFunc(t.days, func(date string, _ transfers) bool { return date < t.firstOf(maxReportDays) })
}

func (t *memberTraffic) sum(days int) (sum transfers) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.update()
	for date, day := range t.days {
		if date >= t.firstOf(days) {
			sum.All += day.All
			sum.OtherZones += day.OtherZones
			sum.Background += day.Background
		}
	}
	return sum
}

// written returns the state to save, or nil if it has not changed.
func (t *memberTraffic) written() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.update()
	if !t.isUnsaved {
		return nil
	}
	t.isUnsaved = false
	text, _ := json.Marshal(t.days) // it has only numbers
	return text
}

// received returns the counters of this process. Whatever has come from upstreams and was not downloaded for a client is background traffic.
func (s *service) received() (t transfers) {
	for _, u := range s.Metrics.Upstreams() {
		s.fromUpstreams[u.Name] = u.Bytes
	}
	all := s.Metrics.Deltas().Saved // so that layers have their full size, as in the other sums
	for _, n := range s.fromUpstreams {
		all += n
	}
	t.Background = int64(all) - s.forClients.Load()
	if s.Cluster != nil {
		t.All = s.Cluster.Traffic.Received.Load()
		t.OtherZones = s.Cluster.Traffic.FromOtherZones.Load()
	}
	return t
}
