package server

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Schema is the version of all documents of the admin API.
const Schema = 1

// Status is the document GET /api/v1/status. It has no secrets, and nothing about single clients.
type Status struct {
	Schema int `json:"schema"`
	admin.Build
	Now       time.Time        `json:"now"`
	Started   time.Time        `json:"started"`
	Hits      Hits             `json:"hits"`
	Saved     SavedStatus      `json:"saved"`
	Downloads int              `json:"downloads"` // running downloads
	Disk      TierStatus       `json:"disk"`
	Memory    TierStatus       `json:"memory"`
	Bucket    *BucketStatus    `json:"bucket,omitempty"`
	Upstreams []UpstreamStatus `json:"upstreams"`
	Logins    *LoginStatus     `json:"logins,omitempty"` // what has to be done about them
	Cluster   *ClusterStatus   `json:"cluster,omitempty"`
	Waiting   []WaitingImage   `json:"waiting,omitempty"` // tags that do not give what their registries name, see admit.rules
}

// Hits are the answers since the start, by where their content came from.
type Hits struct {
	Memory   uint64 `json:"memory"`
	Disk     uint64 `json:"disk"`
	Flight   uint64 `json:"flight"` // a download that was under way already
	Peer     uint64 `json:"peer"`   // another member of the cluster
	Upstream uint64 `json:"upstream"`
}

// SavedStatus is what was saved at upstreams.
type SavedStatus struct {
	Start metrics.Sum `json:"since_start"`
	Last  metrics.Sum `json:"last_30_days"`
	Ever  metrics.Sum `json:"total"`
	Since time.Time   `json:"since"` // start of the total
}

// BucketStatus says whether the bucket can be used.
type BucketStatus struct {
	URL               string    `json:"url"`
	Since             time.Time `json:"since,omitzero"`               // when it became so
	Error             string    `json:"error,omitempty"`              // why it cannot be used; pushes wait
	IgnoresConditions bool      `json:"ignores_conditions,omitempty"` // immutable tags take no pushes

	Moving *MovingStatus `json:"moving,omitempty"`
	Cached *CachedStatus `json:"cached,omitempty"`
}

// MovingStatus says how far the upload of images is that were pushed before there was a bucket.
type MovingStatus struct {
	Images     int    `json:"images"`
	Moved      int    `json:"moved"`
	Bytes      int64  `json:"bytes"`
	MovedBytes int64  `json:"moved_bytes"`
	Error      string `json:"error,omitempty"` // of the last image that failed; it is tried again
}

// CachedStatus counts the blobs and manifests of upstream registries since the start.
type CachedStatus struct {
	Found    uint64 `json:"found"`   // read from the bucket
	Missing  uint64 `json:"missing"` // fetched from their registry
	Uploaded uint64 `json:"uploaded"`
	Dropped  uint64 `json:"dropped"` // not uploaded, because the bucket was slow or down
}

// TierStatus is the size of the disk or memory cache.
type TierStatus struct {
	Used    int64  `json:"used_bytes"`
	Budget  int64  `json:"budget_bytes"`
	Entries *int   `json:"entries,omitempty"`
	Pinned  *int64 `json:"pinned_bytes,omitempty"` // part of used that is never evicted
	// Of pinned: what a tag stood for before it was pushed again, and what was deleted. Both go after a time.
	Replaced int64  `json:"replaced_bytes,omitempty"`
	Deleted  int64  `json:"deleted_bytes,omitempty"`
	Scanned  *bool  `json:"scanned,omitempty"` // false: the scan after the start is still running, and used grows
	Error    string `json:"error,omitempty"`   // what is wrong with it

	Since time.Time `json:"error_since,omitzero"` // when it became full or could not be written
}

type UpstreamStatus struct {
	Name            string           `json:"name"`
	Configured      bool             `json:"configured"` // false: a client named it, and any_upstream allows it
	Offline         bool             `json:"offline"`
	Requests        uint64           `json:"requests"`
	Failures        uint64           `json:"failures"`
	LimitedPulls    uint64           `json:"limited_pulls"`
	LimitedRequests uint64           `json:"limited_requests"`
	Unasked         uint64           `json:"unasked"`
	Received        uint64           `json:"received_bytes"`
	Downloads       int              `json:"downloads"`
	RefusedLogins   []string         `json:"refused_logins,omitempty"`
	Endpoints       []EndpointStatus `json:"endpoints"`
}

type EndpointStatus struct {
	URL      string          `json:"url"`
	State    string          `json:"state"`            // ok, not asked yet, down, login refused or offline
	Reason   string          `json:"reason,omitempty"` // of the state
	Up       bool            `json:"up"`
	Circuit  string          `json:"circuit"` // closed, half-open, open
	Until    time.Time       `json:"circuit_until,omitzero"`
	Error    string          `json:"error,omitempty"`
	Since    time.Time       `json:"failing_since,omitzero"`
	Pace     *PaceStatus     `json:"pace,omitempty"`
	Quiet    time.Time       `json:"quiet_until,omitzero"` // the registry limits requests of every kind: none is sent until then
	Accounts []AccountStatus `json:"accounts,omitempty"`
}

// PaceStatus is a rate limit.
type PaceStatus struct {
	Requests int     `json:"requests"`
	Window   float64 `json:"window_seconds"`
}

// AccountStatus is an account's pull limit at an endpoint.
type AccountStatus struct {
	Account   string    `json:"account"`          // "": requests without a login
	Source    string    `json:"source,omitempty"` // the account or address that the registry counts pulls for, in its own words
	Limit     *int      `json:"limit,omitempty"`
	Remaining *int      `json:"remaining,omitempty"`
	Blocked   time.Time `json:"blocked_until,omitzero"` // the registry allows no pulls until then
	Ends      time.Time `json:"used_up_at,omitzero"`    // if clients go on as in the last hour
}

// startSnapshot has the counters at the start of the process.
type startSnapshot struct {
	at    time.Time
	saved metrics.Sum
}

// status collects the document.
func (r *Server) status(ctx context.Context) Status {
	now, store := time.Now(), r.store.Stats()
	var trouble string
	if err := cmp.Or(r.store.Health(), pinsFill(r.store)); err != nil {
		trouble = err.Error()
	}
	s := Status{
		Schema: Schema, Build: r.environment.Build, Now: now.UTC(), Started: r.began.at.UTC(),
		Hits: Hits{
			Memory: store.Opened[cache.FromMemory], Disk: store.Opened[cache.FromDisk],
			Flight: store.Opened[cache.FromFlight], Peer: store.Opened[cache.FromPeer], Upstream: store.Opened[cache.FromUpstream],
		},
		Cluster: r.cluster.status(ctx), Logins: r.logins(now),
		Saved: saved(r.saved.Report()), Downloads: store.Flights,
		Disk: TierStatus{Used: store.DiskBytes, Budget: store.DiskBudget, Entries: &store.DiskEntries, Scanned: &store.Scanned,
			Pinned: &store.PinnedBytes, Error: trouble, Since: store.DiskFailedSince.UTC()},
		Memory:    TierStatus{Used: store.MemoryBytes, Budget: int64(r.cfg.Memory)},
		Upstreams: []UpstreamStatus{}, // an empty list, not null
	}
	if r.bucket != nil {
		s.Bucket = r.bucketStatus()
	}
	s.Waiting = r.features.newImages.Waiting()
	unused := r.store.UnusedBytes()
	s.Disk.Replaced, s.Disk.Deleted = unused[cache.Replaced], unused[cache.Deleted]
	s.Saved.Start = metrics.Sum{Pulls: s.Saved.Ever.Pulls - r.began.saved.Pulls, Bytes: s.Saved.Ever.Bytes - r.began.saved.Bytes}
	for _, u := range r.registries().Stats() {
		s.Upstreams = append(s.Upstreams, statusOf(u, r.live.Load().cfg.Upstreams[u.Registry] != nil))
	}
	return s
}

// saved adds up what was saved at all upstreams.
func saved(r metrics.SavedReport) (s SavedStatus) {
	s.Since = r.Since
	for _, row := range r.Upstreams {
		s.Ever.Pulls, s.Ever.Bytes = s.Ever.Pulls+row.Total.Pulls, s.Ever.Bytes+row.Total.Bytes
		s.Last.Pulls, s.Last.Bytes = s.Last.Pulls+row.Last.Pulls, s.Last.Bytes+row.Last.Bytes
	}
	return s
}

func statusOf(s upstream.Stats, configured bool) UpstreamStatus {
	u := UpstreamStatus{
		Name: s.Registry, Configured: configured, Offline: s.Offline, Requests: s.Requests, Failures: s.Failures,
		LimitedPulls: s.LimitedPulls, LimitedRequests: s.LimitedRequests, Unasked: s.Unasked, Received: s.Bytes,
		Downloads: s.Fetches, Endpoints: []EndpointStatus{},
	}
	for _, name := range s.Refused {
		if bare, err := strconv.Unquote(name); err == nil {
			name = bare // JSON has quotes of its own
		}
		u.RefusedLogins = append(u.RefusedLogins, name)
	}
	for _, e := range s.Endpoints {
		one := EndpointStatus{URL: e.URL, Up: e.Up, Circuit: e.Circuit, Until: e.Until.UTC(), Error: e.Error, Quiet: e.Quiet.UTC()}
		if !e.Up {
			one.Since = e.Since.UTC()
		}
		if e.Pace.Requests > 0 {
			one.Pace = &PaceStatus{e.Pace.Requests, e.Pace.Window.Seconds()}
		}
		for _, a := range e.Accounts {
			account := AccountStatus{Account: a.Account, Source: a.Source, Blocked: a.Blocked.UTC(), Ends: a.Ends.UTC()}
			if a.Limit >= 0 {
				account.Limit, account.Remaining = &a.Limit, &a.Remaining
			}
			one.Accounts = append(one.Accounts, account)
		}
		u.Endpoints = append(u.Endpoints, one)
	}
	u.complete()
	return u
}
