package retry_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestBudget checks how many tries a fetch has, by what they bring.
func TestBudget(t *testing.T) {
	soon := &content.LimitedError{Until: time.Date(2000, 1, 1, 0, 0, 5, 0, time.UTC)} // when a bubble begins, it is 2000
	for name, c := range map[string]struct {
		brings []int64 // by the first tries; the others bring nothing
		err    error
		want   int
	}{
		"nothing arrives":                        {nil, content.ErrUnavailable, 4},
		"too little to count":                    {[]int64{1000, 1000}, content.ErrUnavailable, 4},
		"progress restores the budget":           {[]int64{0, 0, 0, 1 << 20}, content.ErrUnavailable, 4 + 7},
		"again and again":                        {[]int64{1 << 20, 0, 1 << 20, 0, 0, 1 << 20}, content.ErrUnavailable, 6 + 7},
		"a final answer":                         {[]int64{1 << 20}, content.ErrNotFound, 2},
		"a limit, before anything has arrived":   {nil, soon, 1},
		"a limit that ends soon, after that":     {[]int64{1 << 20}, soon, 8},
		"a limit that does not end soon":         {[]int64{1 << 20}, &content.LimitedError{Until: soon.Until.Add(time.Hour)}, 1},
		"an outage, before anything has arrived": {nil, &content.OutageError{Until: soon.Until}, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := 0
			err := retry.Budget{Tries: 4, Started: 7}.Do(t.Context(), func() (got int64, err error) {
				if n++; n <= len(c.brings) {
					got = c.brings[n-1]
					if c.err == content.ErrNotFound { //nolint:errorlint // it is the same value
						return got, content.ErrUnavailable
					}
				}
				return got, c.err
			})
			if n != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s: %d tries, want %d; %v", name, n, c.want, err)
			}
		})
	}
}

// TestSuccessAndEnd checks that success ends the tries, and that the end of the context does.
func TestSuccessAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := 0
		if err := (retry.Budget{Tries: 3}).Do(t.Context(), func() (int64, error) {
			if n++; n < 3 {
				return 0, content.ErrUnavailable
			}
			return 0, nil
		}); err != nil || n != 3 {
			t.Errorf("%d tries: %v", n, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		n = 0
		err := retry.Budget{Tries: 3}.Do(ctx, func() (int64, error) { n++; return 0, content.ErrUnavailable })
		if n != 1 || !errors.Is(err, content.ErrUnavailable) {
			t.Errorf("%d tries: %v", n, err)
		}
	})
}
