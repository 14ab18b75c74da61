// Every exported identifier of github.com/tidepool-oci/tidepool/cache/backpressure, used as another program may.
package compattest

import (
	context "context"
	backpressure "github.com/tidepool-oci/tidepool/cache/backpressure"
	io "io"
)

var _ func(ctx context.Context) (done func()) = backpressure.AwaitSlot
var _ error = backpressure.ErrExhausted
var _ error = backpressure.ErrMustWait
var _ func(ctx context.Context, r io.Reader, mayWait bool) io.Reader = backpressure.Reader
var _ func(ctx context.Context, n int64) error = backpressure.Reserve
