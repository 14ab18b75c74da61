package tunetest

import (
	"slices"
	"testing"
)

func TestFixedSeedsRunInEveryTier(t *testing.T) {
	for _, c := range []struct {
		long, first string
		want        []uint64
	}{
		{"", "7000", []uint64{1, 55}},
		{"1", "", []uint64{1, 55, 0, 2}},
		{"1", "7000", []uint64{1, 55, 7000, 7001, 7002}},
		{"1", "8-9", []uint64{1, 55, 8, 9}},
	} {
		t.Setenv("TIDEPOOL_LONG", c.long)
		t.Setenv("TIDEPOOL_SEED", c.first)
		if got := Seeds(t, 3, 1, 55); !slices.Equal(got, c.want) {
			t.Errorf("TIDEPOOL_LONG=%s TIDEPOOL_SEED=%s: got %v, want %v", c.long, c.first, got, c.want)
		}
	}
}
