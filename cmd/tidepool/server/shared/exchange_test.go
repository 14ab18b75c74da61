package shared

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/keyed"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

type note = Statement[string]

// noteSize is about the size of the record of an image in use.
const noteSize = 1400

func notes(prefix string, n int) (all []note) {
	text := strings.Repeat("x", noteSize-50)
	for i := range n {
		all = append(all, note{Of: fmt.Sprint(prefix, i), At: time.Now().UTC(), Value: text})
	}
	return all
}

func listOf(entries []note) *keyed.List[note] {
	list, _ := keyed.Open[note]("", nil)
	_, _ = list.Merge(entries...)
	return list
}

// startWith starts a member that has entries already.
func (n *network) startWith(name string, entries []note) *List[note] {
	lists := NewLists(n.t.Context(), view{n, name}, Timing{}, zap.NewNop())
	lists.Start()
	n.t.Cleanup(lists.Close)
	l := lists.Share(listOf(entries), Options[note]{Name: "notes"})
	n.change(func() { n.members[name] = Answer(l.Answer) })
	return l
}

// costs checks the traffic of an action and of the ten minutes after it. It allows for the regular rounds.
func (n *network) costs(what string, limit int, do func()) {
	n.t.Helper()
	n.change(func() { n.bytes = 0 })
	do()
	pass(20 * roundEvery)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.t.Logf("%s: %d bytes", what, n.bytes)
	if limit += len(n.members) * 22 * 260; n.bytes > limit {
		n.t.Errorf("%s took %d bytes, want at most %d", what, n.bytes, limit)
	}
}

func wantEntries(t *testing.T, want int, lists ...*List[note]) {
	t.Helper()
	for i, l := range lists {
		if l.Len() != want {
			t.Errorf("member %d has %d entries, want %d", i, l.Len(), want)
		}
	}
}

func TestTrafficFollowsTheDifference(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const entries = 2000
		const listSize = entries * noteSize
		n := newNetwork(t)
		common := notes("common", entries)
		var all []*List[note]
		n.costs("eight members and ten changes", listSize/3, func() {
			for i := range 8 {
				all = append(all, n.startWith(fmt.Sprint(i), common))
			}
			for i, x := range notes("new", 10) {
				_, _ = all[i%8].Merge(x)
				pass(time.Second)
			}
		})
		n.costs("a restart without those changes", listSize/10, func() {
			all[0].lists.Close()
			all[0] = n.startWith("0", common)
		})
		n.costs("a new member", listSize*5/4, func() { all = append(all, n.startWith("new", nil)) })
		wantEntries(t, entries+10, all...)
	})
}

func TestForgottenEntriesDoNotComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		common := notes("common", 100)
		a := n.startWith("a", common)
		a.Forget("common1", "common2")
		b := n.startWith("b", common)
		pass(time.Minute)
		b.Forget("common3", "common4")
		n.costs("a permanent difference", 0, func() {})
		n.costs("a change of a forgotten entry", 4*noteSize, func() { _, _ = b.Merge(notes("common", 2)[1]) })
		wantEntries(t, 99, a)
		wantEntries(t, 98, b)
	})
}

func TestALargeExchangeIsPagedAndResumes(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		passive := NewLists(t.Context(), alone{}, Timing{}, zap.NewNop()).Share(listOf(notes("b", 2500)), Options[note]{Name: "notes"})
		requests := 0
		n.members["b"] = Answer(func(ctx context.Context, q Question) (Reply, error) {
			if requests++; requests%8 == 0 {
				return Reply{}, errors.New("interrupted")
			}
			r, err := passive.Answer(ctx, q)
			if size := max(len(q.Records), len(r.Records)) * noteSize; size > pageBytes*11/10 {
				t.Errorf("a message has %d bytes of records, want about %d at most", size, pageBytes)
			}
			return r, err
		})
		var a *List[note]
		n.costs("two different lists", 6000*noteSize, func() { a = n.startWith("a", notes("a", 2500)) })
		wantEntries(t, 5000, a, passive)
	})
}

func TestAFailingMemberIsAskedLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		var requests atomic.Int32
		n.members["b"] = http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) })
		a := n.startWith("a", nil)
		for _, x := range notes("a", 600) {
			_, _ = a.Merge(x)
			pass(time.Second)
		}
		if got := requests.Load(); got < 20 || got > 40 {
			t.Errorf("%d requests in ten minutes, want 20 to 40", got)
		}
	})
}

func TestListsConvergeAfterPartitionsAndRestarts(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n := newNetwork(t)
			want := listOf(nil)
			all := make([]*List[note], 4)
			for i := range all {
				all[i] = n.startWith(fmt.Sprint(i), nil)
			}
			for range 40 {
				i := random.IntN(len(all))
				switch name := fmt.Sprint(i); random.IntN(4) {
				case 0:
					n.change(func() { n.cut[name] = !n.cut[name] })
				case 1:
					all[i].lists.Close()
					all[i] = n.startWith(name, all[i].All())
				default:
					for range random.IntN(2 * fewRecords) {
						x := note{Of: fmt.Sprint(random.IntN(300)), At: time.Now().UTC(), Value: name}
						_, _ = all[i].Merge(x)
						_, _ = want.Merge(x)
					}
				}
				time.Sleep(time.Duration(1+random.IntN(300)) * time.Millisecond)
			}
			n.change(func() { clear(n.cut) })
			pass(3 * roundEvery)
			for i, l := range all {
				if l.Version().Sum != want.Version().Sum {
					t.Errorf("seed %d: member %d lacks changes; it has %d of %d entries", seed, i, l.Len(), want.Len())
				}
			}
		})
	}
}
