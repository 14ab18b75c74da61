// Every exported identifier of github.com/tidepool-oci/tidepool/cache/replay, used as another program may.
package compattest

import (
	context "context"
	content "github.com/tidepool-oci/tidepool/cache/content"
	replay "github.com/tidepool-oci/tidepool/cache/replay"
	time "time"
)

var _ replay.Disk

func _(v *replay.Disk) func() error { return v.Close }
func _(v *replay.Disk) func(at time.Time, parts ...content.Digest) (completed []content.Digest, err error) {
	return v.Pulled
}
func _(v *replay.Disk) func(g content.Digest, size int64) (hit bool, err error) { return v.Request }
func _(v *replay.Disk) func(isBulk bool)                                        { return v.SetBulk }

var _ func(ctx context.Context, dir string, budget int64) (*replay.Disk, error) = replay.New
