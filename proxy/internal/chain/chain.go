// Package chain defines what a site and its central cache add to the OCI distribution API.
//
// A site sends "User-Agent: tidepool/VERSION" and Via, and adds the other request headers once it has seen "tidepool" in Cache-Status. So
// that its first requests are marked too, the priority also goes to any endpoint but a well-known registry until that has sent content.
//
//	Tidepool-Priority: bulk        the site's client is a copying tool, a scanner or a bot
//	Tidepool-Priority: background  the site's own work, such as prefetching
//	Tidepool-Priority: crawler     the site's client reads many tags and no layers, so it must not spend the reserve of pulls
//	Tidepool-Control: 1            for a blob: respond with 204 instead, unless the registry fails a request for one byte of it
//	Tidepool-Revalidate: 1         check the tag with the registry regardless of its TTL, unless that is forever
//
// The central cache responds with:
//
//	Tidepool-Pull-Limit: 100;w=21600  the registry's limit and its window in seconds; for manifests, except with access: caller
//	Tidepool-Pulls-Remaining: 42      how many more pulls the site's ordinary clients would be granted
//	Tidepool-Ttl: 0                   for how many seconds it serves a tag, or its absence, without revalidation
//	Age, Warning                      when the registry last confirmed a tag, and whether it is unreachable now
//	Cache-Status                      detail=upstream or changed: this cost a pull; new, unsigned, recalled, offline or refusing: why it failed
//	Tidepool-Scope                    what an error applies to
//
// An error without a known scope is treated like any registry's. The scopes are:
//
//   - object, for a 404, a quarantined, unsigned, recalled or individually denied image, and an upstream's outage or rate limit. The site
//     fails that request and keeps sending others.
//   - repository, for any other 403. The site withdraws the repository, unless control requests show an outage.
//   - account, for a 401. The site authenticates.
//   - endpoint, while the central cache shuts down. The site counts a failure in its circuit breaker.
//
// Every minute, a site also requests _tidepool/recalls below its endpoint's /v2/ path, with its usual credentials and If-None-Match. The JSON
// response has one record for each recall in a repository that the site may pull, including undone ones, and no other names. The later record
// of a digest wins. A record that the central cache got from its own upstream names that upstream and counts its hops. Version 1.0.0 responds
// with 404, and is asked every 15 minutes.
package chain

const (
	// ScopeHeader has the Scope of an error response.
	ScopeHeader = "Tidepool-Scope"

	// PriorityHeader marks a request as Bulk, Background or a Crawler's. No value raises a request's priority.
	PriorityHeader = "Tidepool-Priority"

	// ControlHeader marks a request that tests whether the registry supplies layers, which a cached copy would not show.
	ControlHeader = "Tidepool-Control"

	// LimitHeader and RemainingHeader tell a site its pull rate limit, in the syntax of Docker Hub's headers. They have names of their own
	// because a site may run any version, and old ones would enforce Docker Hub's, even for images that the central cache has.
	LimitHeader     = "Tidepool-Pull-Limit"
	RemainingHeader = "Tidepool-Pulls-Remaining"
)

// The values of PriorityHeader.
const (
	Bulk       = "bulk"
	Background = "background"
	Crawler    = "crawler"
)

// Scope is what an error applies to.
type Scope string

// The scopes, the narrowest first.
const (
	Object     Scope = "object" // one tag, manifest, blob or list
	Repository Scope = "repository"
	Account    Scope = "account" // a set of credentials, or an address without any
	Endpoint   Scope = "endpoint"
)

// IsKnown reports whether this version defines s.
func (s Scope) IsKnown() bool {
	switch s {
	case Object, Repository, Account, Endpoint:
		return true
	}
	return false
}
