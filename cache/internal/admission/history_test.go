package admission

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

var (
	start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	tag   = content.Ref{Registry: "docker.io", Repo: "library/a", Kind: content.KindManifest, Tag: "1"}
	rule  = Rule{Age: 72 * time.Hour}
)

func newHistory() *History {
	h, _ := Open("")
	return h
}

func digest(n int) content.Digest { return content.Sum(fmt.Append(nil, n)) }

func digestsOf(c Choice) (all []content.Digest) {
	for _, x := range c.Candidates {
		all = append(all, x.Digest)
	}
	return all
}

// TestAnswers checks which digests a tag may give after its registry named these ones, one each day.
func TestAnswers(t *testing.T) {
	for _, one := range []struct {
		name  string
		named []int
		want  []int
	}{
		{"moved", []int{1, 2, 3, 4, 5, 6}, []int{3, 2, 1}},
		{"new", []int{1, 2}, nil},
		{"taken back", []int{1, 2, 1, 1, 1, 1, 1}, []int{1}},
		{"taken back, and named again", []int{1, 2, 1, 1, 1, 1, 2, 2}, []int{1}},
	} {
		h, now := newHistory(), start
		for _, n := range one.named {
			h.Name(tag, digest(n), now)
			h.Name(tag, digest(n), now.Add(Settled))
			now = now.Add(24 * time.Hour)
		}
		got := digestsOf(h.Choose(tag, Rule{Age: rule.Age, Refuse: true}, now.Add(-time.Minute)))
		var want []content.Digest
		for _, n := range one.want {
			want = append(want, digest(n))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v, want %v", one.name, got, want)
		}
	}
}

// TestMergedHistories checks that members who hear of the same records in any order know the same, and then tell nothing new.
func TestMergedHistories(t *testing.T) {
	var all []Record
	for i := range 40 {
		h := newHistory()
		h.Name(tag, digest(i/8), start.Add(time.Duration(i)*time.Hour))
		h.Name(tag, digest(i/8), start.Add(time.Duration(i)*time.Hour+30*time.Minute))
		records, _ := h.Since(0)
		all = append(all, records...)
	}
	all = append(all, Record{Registry: "docker.io", Repo: "library/a", Digest: digest(3), Admitted: &Exception{At: start, Because: "a test"}})
	var first []Record
	for seed := range uint64(20) {
		rand.New(rand.NewPCG(seed, 1)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		h := newHistory()
		_, _ = h.Merge(all...)
		known, _ := h.Since(0)
		slices.SortFunc(known, func(a, b Record) int { return strings.Compare(a.Tag, b.Tag) })
		if first == nil {
			first = known
		}
		if !reflect.DeepEqual(known, first) {
			t.Fatalf("%+v\n%+v", known, first)
		}
		if isNew, _ := h.Merge(append(first, all...)...); isNew {
			t.Error("what is known is new")
		}
	}
}

// TestLongHistory checks that a tag that moves very often keeps the digests that it had for long.
func TestLongHistory(t *testing.T) {
	h, now := newHistory(), start
	h.Name(tag, digest(0), now)
	h.Name(tag, digest(0), now.Add(Settled))
	for n := range 10 * maxPeriods {
		now = now.Add(time.Hour)
		h.Name(tag, digest(1+n), now.Add(Settled))
	}
	if got := digestsOf(h.Choose(tag, rule, now)); !slices.Equal(got, []content.Digest{digest(0)}) || len(h.Of(tag).Periods) != maxPeriods {
		t.Errorf("%v of %d", got, len(h.Of(tag).Periods))
	}
}

// TestJudge checks that clients get what a tag has given, also later, and nothing else that is new.
func TestJudge(t *testing.T) {
	h, now := newHistory(), start
	h.Name(tag, digest(1), now)
	h.Name(tag, digest(1), now.Add(Settled))
	other := tag
	other.Tag = "2"
	now = now.Add(80 * time.Hour)
	h.Name(tag, digest(2), now)
	h.Name(other, digest(3), now) // of a tag that had no other
	h.Name(other, digest(4), now.Add(time.Hour))
	h.Name(tag.At(digest(5)), digest(5), now)
	for n, want := range []Verdict{Refused, Allowed, Refused, Allowed, Allowed, Refused} {
		if got, _ := h.Judge(tag.At(digest(n)), rule, now.Add(24*time.Hour)); got != want {
			t.Errorf("%d: %v, want %v", n, got, want)
		}
	}
}

// TestOldPeriodsKeepTheirOrder checks that members who each saw a part of the time before there was a rule agree on its last digest.
func TestOldPeriodsKeepTheirOrder(t *testing.T) {
	hour := func(n, h int) Period { return Period{Digest: digest(n), Last: start.Add(time.Duration(h) * time.Hour)} }
	parts := [][]Period{{hour(1, 1)}, {hour(1, 0), hour(2, 2), hour(3, 5)}, {hour(2, 3)}, {hour(1, 1), hour(3, 4)}}
	for seed := range uint64(10) {
		rand.New(rand.NewPCG(seed, 1)).Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		h := newHistory()
		for _, periods := range parts {
			h.Old(tag, periods...)
		}
		if got := digestsOf(h.Choose(tag, rule, start)); !slices.Equal(got, []content.Digest{digest(3), digest(2), digest(1)}) {
			t.Errorf("%v", h.Of(tag).Periods)
		}
	}
}

// FuzzRecords checks that any file gives a history that can be asked, and that members stop sending each other its records.
func FuzzRecords(f *testing.F) {
	h := newHistory()
	h.Old(tag, Period{Digest: digest(0), Last: start})
	h.Name(tag, digest(1), start)
	h.Name(tag, digest(0), start.Add(Settled))
	_, _ = h.Merge(Fallback(tag.At(digest(1)), start), Listed(tag, []string{"2", "0"}, start))
	f.Add(h.Encode(h.All()))
	f.Add([]byte(`{"registry":"r","repo":"a"}` + "\n" + `{"registry":"r","repo":"a","tag":"1","named":[{}],"admitted":{}}` + "\nnull"))
	f.Fuzz(func(t *testing.T, text []byte) {
		h := newHistory()
		records, _ := h.Decode(text)
		_, _ = h.Merge(records...)
		for _, r := range h.All() {
			c := h.Choose(r.Ref(), Rule{Age: time.Hour, RefuseNewTags: true}, start)
			h.Judge(r.Ref().At(c.Newest), rule, start)
			if merged := r.Merge(r); merged.Check() != nil {
				t.Errorf("%+v becomes %+v", r, merged)
			}
		}
		for round, isNew := 0, true; isNew; round++ {
			isNew, _ = h.Merge(h.All()...)
			if round > 3 {
				t.Fatalf("it goes on changing: %+v", h.All())
			}
		}
		h.ForgetOld(func(content.Ref, time.Time) bool { return true })
	})
}
