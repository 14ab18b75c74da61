// Every exported identifier of github.com/tidepool-oci/tidepool/cache/waiting, used as another program may.
package compattest

import (
	context "context"
	content "github.com/tidepool-oci/tidepool/cache/content"
	waiting "github.com/tidepool-oci/tidepool/cache/waiting"
	time "time"
)

var _ func(ctx context.Context, pass func(context.Context) error) error = waiting.Answer
var _ func(ctx context.Context) = waiting.Commit
var _ func(ctx context.Context, delay time.Duration, primary func(context.Context) (content.Answer, error), fallback func(context.Context) (content.Answer, error)) (content.Answer, error) = waiting.Hedge
var _ func(ctx context.Context, err error) bool = waiting.IsProvisional

const _ = waiting.Limit

var _ waiting.Scope

func _(v *waiting.Scope) func(ctx context.Context, until time.Time, pass func(context.Context) error) error {
	return v.Answer
}
func _(v *waiting.Scope) func(err error) bool { return v.HasExpired }

var _ func(ctx context.Context) context.Context = waiting.WithoutLimit
