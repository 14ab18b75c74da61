package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidepool-oci/tidepool/cache"
)

var tiers = []cache.Tier{cache.FromMemory, cache.FromDisk, cache.FromFlight, cache.FromPeer, cache.FromUpstream}

var circuits = []string{"closed", "half-open", "open"}

// collector reads the counters of one component at each scrape.
type collector func(sink)

// Describe sends nothing, because the series depend on the configuration. They are checked when they are collected.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect reads the counters and sends them.
func (c collector) Collect(out chan<- prometheus.Metric) { c(sink{out: out}) }

// collectorsOf returns a collector for each source, so that one that panics hides only its own metrics.
func collectorsOf(s Sources) []prometheus.Collector {
	return []prometheus.Collector{
		optional(s.Cache, sink.store),
		optional(s.Upstreams, sink.upstreams),
		optional(s.Cluster, sink.cluster),
		optional(s.Warmed, sink.warm),
		optional(s.BucketCached, sink.bucketCached),
		optional(s.HeldBack, sink.heldBack),
		optional(s.InUse, sink.inUse),
		optional(s.Vanished, sink.vanished),
		optional(s.Deltas, sink.deltas),
		optional(s.Logins, sink.logins),
		collector(func(to sink) {
			to.counter("log_dropped_total", "Log lines dropped because the log's reader was too slow.", valueOrZero(s.Dropped))
		}),
		collector(func(to sink) {
			to.gauge("config_refused", "1 while a changed configuration is rejected and the previous one stays in effect.",
				boolToFloat(valueOrZero(s.Refused)))
		}),
		collector(func(to sink) {
			to.gauge("lost_images", "Pinned and pushed images that are incomplete and cannot be fetched again.", float64(valueOrZero(s.LostImages)))
		}),
		collector(func(to sink) {
			to.gauge("bucket_down", "1 while the bucket is unavailable.", boolToFloat(valueOrZero(s.BucketDown)))
		}),
		collector(func(to sink) {
			to.gauge("differing_settings", "Parts of the settings that have differed between cluster members for 15 minutes.",
				float64(valueOrZero(s.DifferingSettings)))
		}),
	}
}

// optional returns a collector that sends nothing if source is nil.
func optional[T any](source func() T, send func(sink, T)) collector {
	return func(to sink) {
		if source != nil {
			send(to, source())
		}
	}
}

func valueOrZero[T any](source func() T) (value T) {
	if source != nil {
		value = source()
	}
	return value
}

// sink receives the samples. All of them have its labels.
type sink struct {
	out           chan<- prometheus.Metric
	names, values []string // of the labels
}

func (to sink) with(label, value string) sink {
	return sink{to.out, append(slices.Clip(to.names), label), append(slices.Clip(to.values), value)}
}

func (to sink) send(kind prometheus.ValueType, name, help string, v float64) {
	desc := prometheus.NewDesc("tidepool_"+name, help, to.names, nil)
	sample, err := prometheus.NewConstMetric(desc, kind, v, to.values...)
	if err != nil {
		sample = prometheus.NewInvalidMetric(desc, err)
	}
	to.out <- sample
}

func (to sink) counter(name, help string, v uint64) {
	to.send(prometheus.CounterValue, name, help, float64(v))
}

func (to sink) gauge(name, help string, v float64) { to.send(prometheus.GaugeValue, name, help, v) }

// counters sends a counter for each value of a label.
func (to sink) counters(name, help, label string, by map[string]uint64) {
	for value, v := range by {
		to.with(label, value).counter(name, help, v)
	}
}

func (to sink) store(s cache.Stats) {
	for _, tier := range tiers {
		to.with("tier", tier.String()).counter("cache_opened_total",
			"Responses to clients and to other members, by the source of their content.", s.Opened[tier])
	}
	to.counter("cache_sent_bytes_total", "Bytes read by clients and by other members.", s.Sent)
	to.counter("cache_fetched_bytes_total", "Bytes of content received from upstreams, other members and the bucket.", s.Fetched)
	to.counter("cache_landed_total", "Objects verified and stored.", s.Landed)
	to.counter("cache_refetched_bytes_total", "Bytes downloaded again after they were evicted.", s.Refetched)
	to.counter("cache_evicted_total", "Objects evicted.", s.Evicted)
	to.counter("cache_corrupt_total", "Objects whose content did not match their digest.", s.Corrupt)
	to.counter("cache_revalidated_total", "Tags revalidated with their upstream after their TTL expired.", s.Revalidated)
	to.counter("cache_stale_total", "Stale tags served because the upstream was unreachable.", s.Stale)
	to.gauge("cache_flights", "Downloads in progress.", float64(s.Flights))
	to.gauge("disk_bytes", "Bytes on disk.", float64(s.DiskBytes))
	to.gauge("disk_budget_bytes", "Disk budget in bytes.", float64(s.DiskBudget))
	to.gauge("disk_entries", "Objects on disk.", float64(s.DiskEntries))
	to.gauge("disk_scanned", "1 once the data directory has been scanned after startup, 0 before.", boolToFloat(s.Scanned))
	to.gauge("disk_failed", "1 while new content is not stored, because the disk is full, read-only or failing.", boolToFloat(s.DiskFailed))
	to.gauge("disk_pinned_bytes", "Bytes of pushed and pinned objects, which are never evicted.", float64(s.PinnedBytes))
	to.gauge("memory_bytes", "Bytes in memory.", float64(s.MemoryBytes))
	for i, dryRun := range []string{"no", "yes"} {
		to.with("dry_run", dryRun).counters("admit_refused_total", "Requests denied by a quarantine or signature rule; with dry_run, those that "+
			"would be.",
			"reason", map[string]uint64{"new": s.RefusedNew[i], "unsigned": s.RefusedUnsigned[i]})
	}
	for gives, n := range map[string]int{"earlier": s.HeldTags, "nothing": s.RefusedTags} {
		to.with("gives", gives).gauge("admit_held_tags",
			"Tags that resolve to an earlier image than at their upstream, or to nothing, because of a quarantine or signature rule.", float64(n))
	}
}

func (to sink) cluster(c *Cluster) {
	if c == nil {
		return
	}
	for state, n := range c.Members {
		to.with("state", state).gauge("cluster_members", "Live cluster members, including this one, by state.", float64(n))
	}
	refused := 0.0
	if c.PushesRefused {
		refused = 1
	}
	to.gauge("cluster_missing_members", "Members that may have pushed images, do not respond and did not leave cleanly.", float64(c.Missing))
	to.gauge("cluster_pushes_refused", "1 while pushes and pulls by tag are rejected because members are missing.", refused)
	if c.LeastReplicas > 0 {
		to.gauge("cluster_pushed_least_replicas", "The fewest replicas that a pushed image of this member is known to have.", float64(c.LeastReplicas))
	}
	to.gauge("cluster_ring_version", "Version of this member's view of the ring.", float64(c.Ring))
	to.gauge("cluster_ring_share_ratio", "This member's share of the ring.", c.Share)
	to.counters("cluster_questions_total", "Requests to other members, by result.",
		"outcome", map[string]uint64{"told": c.Told, "silent": c.Silent})
	to.counter("cluster_held_elsewhere_total", "Objects received from members that do not own them.", c.Held)
	to.counters("cluster_peer_bytes_total", "Bytes sent to and received from other members.",
		"direction", map[string]uint64{"sent": c.Sent, "received": c.Received})
	to.gauge("cluster_peer_requests_in_flight", "Requests from other members that are in progress.", float64(c.Busy))
	to.counters("cluster_refused_total", "Requests (question) and gossip messages (gossip) rejected because they came from non-members.",
		"what", map[string]uint64{"question": c.Refused, "gossip": c.RefusedGossip})
	to.counter("cluster_name_conflicts_total", "Messages about two members with the same name.", c.Conflicts)
	to.counter("cluster_rejoins_total", "Lost members that have rejoined.", c.Rejoins)
	to.counter("cluster_upstream_questions_total", "Requests that this member sent to upstreams.", c.Hub)
	to.counters("cluster_copies_total", "Objects replicated to other members: new ones (behind), after a ring change (repair), before leaving "+
		"(leave), and pins.",
		"why", map[string]uint64{"behind": c.Behind, "repair": c.Repaired, "leave": c.Handed, "pin": c.Pins})
	to.counter("cluster_copies_failed_total", "Objects that another member did not accept.", c.Failed)
	to.counter("cluster_copied_bytes_total", "Bytes replicated to other members.", c.CopiedBytes)
	to.counter("cluster_repair_rounds_total", "Repair rounds, which search for objects that other members should have.", c.Rounds)
	to.counter("cluster_cross_zone_bytes_total", "Bytes of content received from members in other zones.", c.FromOtherZones)
	to.gauge("cluster_hot_copies_bytes", "Bytes of copies of content that other members own.", float64(c.HotCopies))
	to.counter("cluster_gossip_tcp_only_total", "Members reached over TCP but not over UDP.", c.Streams)
	to.gauge("cluster_gossip_health", "Gossip health score: 0 is healthy; higher values mean that this member is slow or partitioned.",
		float64(c.Health))
	to.counters("cluster_events_total", "Cluster events (purges, unpins, moved tags, limits): sent, received, dropped because of overload, or "+
		"rejected.",
		"outcome", c.Events)
}

func (to sink) bucketCached(byOutcome map[string]uint64) {
	to.counters("bucket_cached_total", "Upstream blobs and manifests in the bucket: found, missing, uploaded, or dropped because the bucket was "+
		"slow or down.",
		"outcome", byOutcome)
}

func (to sink) heldBack(tags int) {
	to.gauge("tags_held_back", "Moved tags whose older images clients got in the last 30 minutes, in order to save pulls.", float64(tags))
}

func (to sink) vanished(byState map[string]int) {
	for state, n := range byState {
		to.with("state", state).gauge("vanished_images", "Images that were deleted upstream and of which this cache has a copy.", float64(n))
	}
}

func (to sink) warm(w Warmed) {
	to.counters("warm_images_total", "Prefetched images, by result.",
		"outcome", map[string]uint64{"fetched": w.Fetched, "unchanged": w.Unchanged, "failed": w.Failed})
	to.gauge("warm_last_timestamp_seconds", "Unix time of the last prefetched image; 0 if there is none yet.", unix(w.Last))
}

func (to sink) logins(l Logins) {
	for key, n := range l.Faults {
		to.with("file", key).gauge("access_faults", "Invalid lines in a file of users, groups or tokens, which grant nothing; 1 if such a file or a "+
			"certificate cannot be reloaded.", float64(n))
	}
	for key, names := range l.Faulty {
		for _, name := range names {
			to.with("file", key).with("name", name).gauge("access_faulty", "1 for each user, group or token with an invalid line, up to a hundred per "+
				"file.", 1)
		}
	}
	for _, e := range l.Ends {
		to.with("kind", e.Kind).with("name", e.Name).gauge("login_expiry_timestamp_seconds",
			"Unix time at which a token, a certificate or upstream credentials expire. It appears 14 days before, or in the last quarter of "+
				"their lifetime if that is shorter.", unix(e.Until))
	}
}

func (to sink) upstreams(all []Upstream) {
	for _, u := range all {
		to.upstream(u)
	}
}

func (to sink) upstream(u Upstream) {
	to = to.with("upstream", u.Name)
	to.counter("upstream_requests_total", "Requests to an upstream, its token servers and redirects.", u.Requests)
	to.counter("upstream_pulls_total", "Pulls spent at an upstream, one for each platform of an image.", u.Pulls)
	to.counter("upstream_failures_total", "Requests that failed because of the upstream, including health probes.", u.Failures)
	to.counters("upstream_limited_total", "Requests rejected by an upstream's rate limit on pulls or on all requests.",
		"kind", map[string]uint64{"pulls": u.LimitedPulls, "requests": u.LimitedRequests})
	to.counter("upstream_unasked_total", "Requests not sent because of a known rate limit.", u.Unasked)
	to.counter("upstream_hedges_total", "Overdue requests repeated on a new connection. A repeated manifest GET may cost a pull.", u.Hedges)
	to.counter("upstream_received_bytes_total", "Response body bytes received from an upstream.", u.Bytes)
	to.gauge("upstream_fetches", "Blob downloads in progress from an upstream.", float64(u.Fetches))
	to.gauge("upstream_refused_logins", "Configured credentials that an upstream rejects.", float64(u.RefusedLogins))
	to.gauge("upstream_pulls_denied", "1 while pulls from an upstream are being denied because of a rate limit.", boolToFloat(u.PullsDenied))
	to.gauge("upstream_offline", "1 if the upstream is in offline mode.", boolToFloat(u.Offline))
	for _, e := range u.Endpoints {
		to := to.with("endpoint", e.URL)
		to.gauge("upstream_endpoint_up", "1 if an endpoint is in use, 0 if it is considered down.", boolToFloat(e.Up))
		for _, state := range circuits {
			to.with("state", state).gauge("upstream_endpoint_circuit",
				"1 for the state of an endpoint's circuit breaker: open, half-open or closed.", boolToFloat(e.Circuit == state))
		}
		to.gauge("upstream_quiet_until_timestamp_seconds", "Unix time until which requests are paused after a rejection; 0 if they are not paused.",
			unix(e.Quiet))
		if e.Pace > 0 {
			to.gauge("upstream_pace", "Maximum requests per second, configured or learned.", e.Pace)
		}
		for _, a := range e.Accounts {
			to.with("account", a.Name).account(a)
		}
	}
}

func (to sink) account(a Account) {
	to.gauge("upstream_pulls_blocked_until_timestamp_seconds", "Unix time until which no pull is allowed; 0 if pulls are allowed.", unix(a.Blocked))
	if a.Limit >= 0 {
		to.gauge("upstream_pull_limit", "Pull rate limit of an upstream.", float64(a.Limit))
		to.gauge("upstream_pulls_remaining", "Pulls remaining in an upstream's rate limit.", float64(a.Remaining))
	}
}

func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.Unix())
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
