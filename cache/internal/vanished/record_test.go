package vanished

import (
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestMergeInAnyOrder checks that members agree, whichever way their records have taken.
func TestMergeInAnyOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	someTime := func() time.Time { return time.Unix(1e9+random.Int64N(2), 0).UTC() }
	someText := func() string { return []string{"", "a", "b"}[random.IntN(3)] }
	someRecord := func() Record {
		r := Record{Registry: "docker.io", Repo: "library/app", Tag: "1", Since: someTime(), Digest: content.Sum(nil),
			Stored: []content.Digest{content.Sum([]byte(someText()))}, Pull: Pull{someTime(), someText(), someText()},
			Pinned: random.IntN(2) == 0, PinnedAt: someTime()}
		if random.IntN(5) == 0 {
			return r.End()
		}
		return r
	}
	text := func(r Record) string {
		b, err := json.Marshal(r)
		if err != nil || r.Check() != nil {
			t.Fatal(err, r.Check())
		}
		return string(b)
	}
	for range 2000 {
		a, b, c := someRecord(), someRecord(), someRecord()
		want := text(a.Merge(b).Merge(c))
		for _, other := range []Record{c.Merge(b).Merge(a), a.Merge(b.Merge(c)), b.Merge(a).Merge(c).Merge(a)} {
			if got := text(other); got != want {
				t.Fatalf("%s\nwant %s", got, want)
			}
		}
	}
}
