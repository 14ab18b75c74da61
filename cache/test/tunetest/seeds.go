package tunetest

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Seeds returns the seeds of a randomized test. The fixed ones always run, and include every seed that has found a bug. TIDEPOOL_LONG=1
// adds n consecutive seeds, starting at TIDEPOOL_SEED (default 0), which the nightly run changes every time. A range such as
// TIDEPOOL_SEED=1-200 also overrides n.
func Seeds(t testing.TB, n int, fixed ...uint64) []uint64 {
	t.Helper()
	if os.Getenv("TIDEPOOL_LONG") == "" {
		return fixed
	}
	text := cmp.Or(os.Getenv("TIDEPOOL_SEED"), "0")
	parse := func(number string) uint64 {
		seed, err := strconv.ParseUint(number, 10, 30) // tests convert seeds to int, also on 32-bit systems
		if err != nil {
			t.Fatalf("TIDEPOOL_SEED is %q, want a number of up to nine digits, or a range such as 1-200", text)
		}
		return seed
	}
	from, to, isRange := strings.Cut(text, "-")
	first := parse(from)
	end := first + uint64(n)
	if isRange {
		end = parse(to) + 1
	}
	t.Logf("to repeat these seeds, set TIDEPOOL_LONG=1 TIDEPOOL_SEED=%s", text)
	seeds := slices.Clone(fixed)
	for seed := first; seed < end; seed++ {
		if !slices.Contains(fixed, seed) {
			seeds = append(seeds, seed)
		}
	}
	return seeds
}
