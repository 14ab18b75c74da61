package quota

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/fair"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/share"
)

func newQuota() *Quota {
	return New("https://reg.test", &share.Policy{Registry: "reg.test", Reserve: 10, Log: zap.NewNop()}, func() {})
}

// served is the response for a manifest, with so many of ten pulls left.
func served(remaining int) Response {
	return Response{Status: http.StatusOK, IsManifest: true, IsPull: true, Reading: &Reading{Limit: 10, Remaining: int64(remaining)}}
}

func mustReserve(t *testing.T, q *Quota, pull Pull) *Ticket {
	t.Helper()
	ticket, err := q.Reserve(pull)
	if err != nil {
		t.Fatalf("got %v, want a reservation for %+v", err, pull)
	}
	return ticket
}

func spend(t *testing.T, q *Quota, pull Pull, r Response) {
	t.Helper()
	ticket := mustReserve(t, q, pull)
	ticket.Observe(r)
	ticket.Release(false)
}

func remaining(q *Quota) int { return q.Status()[0].Remaining }

// No more pulls are thought to be left than there are, and in the end as many, whatever the order in which the registry counts them and in
// which its responses arrive.
func TestResponsesMayOvertakeEachOther(t *testing.T) {
	orders := [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	for _, counted := range orders {
		for _, answered := range orders {
			q := newQuota()
			tickets := []*Ticket{mustReserve(t, q, Pull{}), mustReserve(t, q, Pull{}), mustReserve(t, q, Pull{})}
			for n, i := range answered {
				tickets[i].Observe(served(9 - slices.Index(counted, i)))
				if got := remaining(q); got > 7 || n == 2 && got != 7 {
					t.Errorf("counted %v, answered %v: %d left after %d responses, want 7", counted, answered, got, n+1)
				}
				tickets[i].Release(false)
			}
			mustReserve(t, q, Pull{}).Release(true)
			if got := remaining(q); got != 6 {
				t.Errorf("%d left after a pull without a response, want 6", got)
			}
			q.Track("").Observe(Response{Status: http.StatusOK, IsManifest: true, Reading: &Reading{Limit: 10, Remaining: 10}})
			if got := remaining(q); got != 10 {
				t.Errorf("%d left after a HEAD request in a new window, want 10", got)
			}
		}
	}
}

func TestReserve(t *testing.T) {
	bob := Pull{Account: "bob", Label: "bob", Repo: "app"}
	with := func(change func(*Pull)) Pull {
		pull := bob
		change(&pull)
		return pull
	}
	blocked := func(_ *testing.T, q *Quota) { q.Block("bob", time.Now().Add(time.Hour)) }
	lastPull := func(t *testing.T, q *Quota) { spend(t, q, bob, served(1)) }
	for name, c := range map[string]struct {
		before func(*testing.T, *Quota)
		pull   Pull
		want   error
	}{
		"nothing is known":              {func(*testing.T, *Quota) {}, bob, nil},
		"the account is blocked":        {blocked, bob, content.ErrLimited},
		"another account is blocked":    {blocked, Pull{Account: "alice"}, nil},
		"the pull costs nothing":        {blocked, with(func(p *Pull) { p.IsUnmetered = true }), nil},
		"the block is over":             {func(t *testing.T, q *Quota) { blocked(t, q); time.Sleep(time.Hour) }, bob, nil},
		"a client takes the last pull":  {lastPull, bob, nil},
		"optional work at the reserve":  {lastPull, with(func(p *Pull) { p.IsOptional = true }), content.ErrLimited},
		"the registry decides at zero":  {func(t *testing.T, q *Quota) { spend(t, q, bob, served(0)) }, bob, nil},
		"an inspection under a limit":   {lastPull, with(func(p *Pull) { p.IsInspection = true }), ErrWouldCost},
		"an inspection without a limit": {func(*testing.T, *Quota) {}, with(func(p *Pull) { p.IsInspection = true }), nil},
		"the repository is exempt": {func(t *testing.T, q *Quota) {
			lastPull(t, q)
			q.Track("bob").Observe(Response{Status: http.StatusOK, IsManifest: true, Repo: "app"})
			blocked(t, q)
		}, bob, nil},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newQuota()
			c.before(t, q)
			if _, err := q.Reserve(c.pull); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}

func TestBlockWithoutAnEndGrowsUntilAPullIsGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQuota()
		for i, want := range []time.Duration{1, 2, 4, 8, 15, 15} {
			until, isFirst := q.Block("", time.Time{})
			if got := time.Until(until); got != want*time.Minute || isFirst != (i == 0) {
				t.Fatalf("refusal %d blocks for %v (first: %v), want %v", i+1, got, isFirst, want*time.Minute)
			}
			time.Sleep(time.Until(until))
		}
		spend(t, q, Pull{}, served(5))
		if until, isFirst := q.Block("", time.Time{}); time.Until(until) != time.Minute || !isFirst {
			t.Errorf("after a granted pull, a refusal blocks for %v, want a minute", time.Until(until))
		}
	})
}

func TestClientsAreChargedWhatTheCounterShows(t *testing.T) {
	q := newQuota()
	ann := Pull{Client: fair.Client{Name: "user:ann"}}
	bob := Pull{Client: fair.Client{Name: "user:bob"}}
	spend(t, q, ann, served(9))
	spend(t, q, ann, served(8))
	spend(t, q, bob, served(8)) // This registry did not count it.
	if got := q.Spenders(); len(got) != 1 || got[0].Name != "user:ann" || got[0].N != 2 {
		t.Errorf("got %+v, want two pulls by ann alone", got)
	}
}

func TestBlockReachesOnlyMembersThatMayShareTheAddress(t *testing.T) {
	from := func(source string) *Quota {
		q := newQuota()
		r := served(5)
		r.Reading.Source = source
		spend(t, q, Pull{}, r)
		return q
	}
	same, other, undecided := from("192.0.2.1"), from("192.0.2.2"), newQuota()
	refused := from("192.0.2.1")
	refused.Block("", time.Now().Add(time.Hour))
	for q, want := range map[*Quota]error{same: content.ErrLimited, other: nil, undecided: content.ErrLimited} {
		q.Merge(refused.Reports()[0], []string{""})
		if _, err := q.Reserve(Pull{}); !errors.Is(err, want) {
			t.Errorf("a member with the status %+v got %v, want %v", q.Status(), err, want)
		}
	}
}

func TestSnapshotSurvivesARestartWithoutCallers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQuota()
		spend(t, q, Pull{Account: "bob"}, served(3))
		spend(t, q, Pull{Account: CallerPrefix + "ann"}, served(3))
		mustReserve(t, q, Pull{Account: "bob"})
		file, err := json.Marshal(q.Snapshot())
		const want = `[{"account":"bob","limit":10,"remaining":2,"window":21600,"said":"2000-01-01T00:00:00Z"}]`
		if err != nil || string(file) != want {
			t.Fatalf("got %s (%v), want %s", file, err, want)
		}
		next := newQuota()
		next.Restore(q.Snapshot()[0], time.Hour)
		if got := remaining(next); got != 2 {
			t.Errorf("%d pulls left after the restart, want the one in flight to count as spent", got)
		}
	})
}
