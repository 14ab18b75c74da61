// Package contracttest checks that packages which the cache must not import have the methods that it looks for at run time. The checks
// are declarations, so go vet and go test both fail if one does not hold.
package contracttest

import (
	"github.com/tidepool-oci/tidepool/cache/internal/delta/receiver"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

var (
	_ hosted.BlockingClaims  = (*cluster.Claims)(nil)
	_ receiver.CacheDetector = (*upstream.Registries)(nil)
)
