package main

import (
	"math"
	"os"
	"testing"
)

func TestZipf(t *testing.T) {
	times := map[string]int{}
	for _, a := range zipf(30_000) {
		times[a.name]++
	}
	once, most := 0, 0
	for _, n := range times {
		most = max(most, n)
		if n == 1 {
			once++
		}
	}
	if part := float64(once) / float64(len(times)); part < 0.66 || part > 0.70 {
		t.Errorf("%.2f of all blobs are asked for once", part)
	}
	if second := times["often1"]; times["often0"] != most || second < most*4/10 || second > most*6/10 {
		t.Errorf("the first is asked for %d times of at most %d, the second %d", times["often0"], most, second)
	}
}

func TestSize(t *testing.T) {
	last := int64(0)
	for i := range 1000 {
		n := size(float64(i) / 1000)
		if n < last || n < 32 || n > mostSize {
			t.Fatalf("%d bytes at %d in a thousand, after %d", n, i, last)
		}
		last = n
	}
}

// wantAtMost compares a figure as it is printed.
func wantAtMost(t *testing.T, f figure, limit float64) {
	t.Helper()
	scale := math.Pow10(f.Digits)
	if math.Round(f.Value*scale)/scale > limit {
		t.Errorf("%s, with %d members: got %s, want at most %v", f.What, f.Members, f.number(), limit)
	}
}

// TestPulls has a small cluster of real processes measured.
func TestPulls(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	binary := os.Getenv("TIDEPOOL_BINARY")
	if binary == "" {
		t.Skip("TIDEPOOL_BINARY names no tidepool")
	}
	r := &report{}
	silent, err := pullBy(t.Context(), options{Binary: binary, Dir: t.TempDir(), disk: 1 << 30}, r, 2, 2)
	if err != nil || len(r.Figures) != 3 {
		t.Fatalf("%d figures, %v", len(r.Figures), err)
	}
	downloads := 1.0
	if silent > 0 {
		downloads = 2 // a member stalled on a busy host, so the other one downloaded for itself
	}
	wantAtMost(t, r.Figures[0], downloads)
	wantAtMost(t, r.Figures[1], downloads)
	wantAtMost(t, r.Figures[2], 1.05) // several members store each manifest
}
