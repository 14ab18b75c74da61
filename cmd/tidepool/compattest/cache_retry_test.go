// Every exported identifier of github.com/tidepool-oci/tidepool/cache/retry, used as another program may.
package compattest

import (
	context "context"
	retry "github.com/tidepool-oci/tidepool/cache/retry"
	iter "iter"
	time "time"
)

var _ func(ctx context.Context, pauses iter.Seq[time.Duration]) iter.Seq[int] = retry.After
var _ retry.Backoff

func _(v time.Duration) time.Duration                            { return retry.Backoff{First: v}.First }
func _(v time.Duration) time.Duration                            { return retry.Backoff{Longest: v}.Longest }
func _(v *retry.Backoff) func(ctx context.Context) iter.Seq[int] { return v.Tries }
func _(v *retry.Backoff) func(ctx context.Context, patience time.Duration) iter.Seq[int] {
	return v.TriesFor
}

var _ retry.Budget

func _(v int) int                           { return retry.Budget{Tries: v}.Tries }
func _(v int) int                           { return retry.Budget{Started: v}.Started }
func _(v func(error) bool) func(error) bool { return retry.Budget{Final: v}.Final }
func _(v *retry.Budget) func(ctx context.Context, try func() (got int64, err error)) error {
	return v.Do
}

const _ = retry.MinProgress
