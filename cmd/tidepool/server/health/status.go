package health

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/buckets"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/logins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/newimages"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/nodes"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/shares"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Status is the document GET /api/v1/status. It has no secrets. It names clients only in Vanished, Pulls, Nodes and their Problems.
type Status struct {
	Schema int `json:"schema"`
	admin.Build
	Now       time.Time                  `json:"now"`
	Started   time.Time                  `json:"started"`
	Hits      metrics.Hits               `json:"hits"`
	Saved     reports.SavedStatus        `json:"saved"`
	Downloads int                        `json:"downloads"` // running downloads
	Disk      TierStatus                 `json:"disk"`
	Memory    TierStatus                 `json:"memory"`
	Bucket    *buckets.BucketStatus      `json:"bucket,omitempty"`
	Deltas    *metrics.Deltas            `json:"deltas,omitempty"`
	Upstreams []upstreams.UpstreamStatus `json:"upstreams"`
	Pulls     *shares.Pulls              `json:"pulls,omitempty"`  // who has spent the pull rate limits, and which tags are held back
	Logins    *logins.LoginStatus        `json:"logins,omitempty"` // what has to be done about them
	Cluster   *members.ClusterStatus     `json:"cluster,omitempty"`
	Waiting   []newimages.WaitingImage   `json:"waiting,omitempty"`  // quarantined tags, see admit.rules
	Rejected  []newimages.RejectedImage  `json:"rejected,omitempty"` // by a scanner, but still served
	Vanished  *upstreams.VanishedImages  `json:"vanished,omitempty"` // images that their registries have deleted
	Outage    *cache.InUseReport         `json:"outage,omitempty"`   // how many images in use would survive one, in the whole cluster
	Nodes     *nodes.Report              `json:"nodes,omitempty"`    // whether a new Kubernetes node could start in one

	Lost      []pins.LostImage `json:"lost,omitempty"`      // pinned and pushed images that this server cannot restore
	Decisions string           `json:"decisions,omitempty"` // why it may lack some, now or after a restart

	Problems []Problem `json:"problems"` // never nil in a response
}

// TierStatus is the size of the disk or memory cache.
type TierStatus struct {
	Used    int64  `json:"used_bytes"`
	Budget  int64  `json:"budget_bytes"`
	Entries *int   `json:"entries,omitempty"`
	Pinned  *int64 `json:"pinned_bytes,omitempty"` // part of used that is never evicted
	// The part of pinned that was pushed or imported, and push.disk.
	Pushed    int64 `json:"pushed_bytes,omitempty"`
	PushLimit int64 `json:"push_limit_bytes,omitempty"`
	// Of pushed: what a tag stood for before it was pushed again, and what was deleted. Both go after a time.
	Replaced int64 `json:"replaced_bytes,omitempty"`
	Deleted  int64 `json:"deleted_bytes,omitempty"`
	// Also of pushed: what pushes have left that ended without a manifest, and images that were pushed by digest alone.
	Abandoned int64 `json:"abandoned_bytes,omitempty"`
	ByDigest  int64 `json:"by_digest_bytes,omitempty"`

	Scanned *bool  `json:"scanned,omitempty"` // false: the scan after the start is still running, and used grows
	Error   string `json:"error,omitempty"`   // what is wrong with it

	Since time.Time `json:"error_since,omitzero"` // when it became full or could not be written
}
