package feature

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// AdmissionWiring is the part of cache.Cache.Wiring that concerns admit rules and recalls. Package cache describes the methods.
type AdmissionWiring interface {
	FollowScans(Scans)
	RejectedButServed(image content.Ref) string
	CheckAdmission(ctx context.Context, image content.Ref) error
	SupposeRecalls(ctx context.Context, records []cache.Recall) context.Context
}

var _ = (*cache.Cache)(nil).Wiring().(AdmissionWiring)

// Scans are the reports of vulnerability scanners, see cache/internal/admit.
type Scans = interface {
	Report(image content.Ref) (text string, rejected time.Time)
	Change() uint64
}

// Admission returns the cache's methods for admit rules that are not part of its API.
func (h *Host) Admission() AdmissionWiring { return h.Store.Wiring().(AdmissionWiring) }
