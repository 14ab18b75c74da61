package backup

import (
	"cmp"
	"context"
	"fmt"
	"mime"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// A restore pushes images like any client, so it needs only the push permission. It sends the time of the original push as a parameter of
// the manifest's Content-Type, which members and proxies forward, and which registries ignore.
const (
	pushedParam = "tidepool-pushed"    // the tag was pushed at this time
	beforeParam = "tidepool-before"    // it comes from a bundle of this time, which may or may not be a backup
	clientParam = "tidepool-by-client" // see cache.Pin.IsByClient
)

// AsNewest is the push time that moves a tag however new it is.
var AsNewest = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// WithPushTime returns the Content-Type with which a tag is restored. Without isExact, at is only the time of its bundle.
func WithPushTime(mediaType string, at time.Time, isExact bool) string {
	param := beforeParam
	if isExact {
		param = pushedParam
	}
	return fmt.Sprintf("%s; %s=%d", mediaType, param, at.UnixNano())
}

// AsClients returns the Content-Type with which a tag is restored that a client had pushed.
func AsClients(mediaType string) string { return mediaType + "; " + clientParam + "=1" }

// restoringStore is the cache as clients push to it.
type restoringStore struct {
	*cache.Cache
	live *feature.Live
}

func (s restoringStore) Push(ctx context.Context, p cache.Push) (cache.Pushed, error) {
	return s.Cache.Push(ctx, s.withPushTime(p))
}

func (s restoringStore) withPushTime(p cache.Push) cache.Push {
	if !p.Import || p.Ref.Tag == "" {
		return p
	}
	mediaType, params, _ := mime.ParseMediaType(p.MediaType) // Push reports a wrong type
	nanos, err := strconv.ParseInt(cmp.Or(params[pushedParam], params[beforeParam]), 10, 64)
	if err != nil {
		return p
	}
	p.MediaType = mediaType
	p.At = time.Unix(0, nanos)
	p.ByClient = params[clientParam] != ""
	if params[beforeParam] == "" {
		return p
	}
	// If the bundle is no backup, it renews the retention period of the tags that are already here, and moves those of upstreams.
	s.MarkPulled(p.Ref)
	if !s.live.Upstream(p.Ref.Registry).Hosted {
		p.At = AsNewest
	}
	return p
}
