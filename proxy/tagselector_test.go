package proxy

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
)

func TestSelectedPageIsThatOfTheSortedList(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		tags := make([]string, random.IntN(60))
		for i := range tags {
			tags[i] = fmt.Sprint("v", random.IntN(40))
		}
		if seed%10 == 0 {
			tags = append(tags, `v"quoted"`)
		}
		list, err := json.MarshalIndent(content.TagList{Name: "tags", Tags: tags}, "", " ")
		if err != nil {
			t.Fatal(err)
		}
		n := random.IntN(12) - 1
		s := tagSelector{last: []string{"", fmt.Sprint("v", random.IntN(40))}[seed%2], n: oneMore(n)}
		err = s.readList(list)
		got, gotMore := paged(s.tags, n, s.last)
		want, wantMore := paged(tags, n, s.last)
		if err != nil || !slices.Equal(got, want) || gotMore != wantMore {
			t.Fatalf("%d after %q: got %q, %t (%v), want %q, %t", n, s.last, got, gotMore, err, want, wantMore)
		}
	}
}

func TestPageDoesNotDecodeTheWholeList(t *testing.T) {
	tags := make([]string, 20_000)
	for i := range tags {
		tags[i] = fmt.Sprintf("build-%06d", i)
	}
	list, err := json.Marshal(content.TagList{Tags: tags})
	if err != nil {
		t.Fatal(err)
	}
	allocations := testing.AllocsPerRun(1, func() {
		s := tagSelector{last: tags[10_000], n: 100}
		if err := s.readList(list); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 1000 {
		t.Errorf("a page of 100 tags took %.0f allocations, want at most 1000", allocations)
	}
}
