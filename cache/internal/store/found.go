package store

import (
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Tier says where served bytes came from.
type Tier uint8

// The tiers, the nearest first.
const (
	FromMemory Tier = iota
	FromDisk
	FromFlight   // joined a download that another request had started
	FromPeer     // another member of the cluster had the content
	FromUpstream // this request, or another member for it, requested the content from the upstream registry
)

// String returns the tier as it appears in logs, metrics and Cache-Status.
func (t Tier) String() string {
	return [...]string{"memory", "disk", "flight", "peer", "upstream"}[t]
}

// Found describes the content of a Ref and where that was learned.
type Found struct {
	content.Desc
	From Tier
	AsOf time.Time     // for a tag or a list: when the registry last confirmed it; zero for a digest
	Aged Aged          // for a tag or a list that was stale: how it was handled
	Over time.Duration // how long it has been stale, if it is served nevertheless

	Reason *content.Reason // for a tag: why it does not give what its registry names; nil: it does
}

// Aged says how a stale tag or list was handled.
type Aged uint8

// The ways to handle a stale tag or list. One that is requested for the first time is NotAged.
const (
	NotAged     Aged = iota
	ServedAged       // served stale, while the source is asked in the background or lacks requests
	Unchanged        // the source confirmed the known digest
	Changed          // the source returned another digest
	Unconfirmed      // served stale, because the source could not be asked
)

// Stale reports whether f was served stale because the upstream registry could not be asked.
func (f Found) Stale() bool { return f.Aged == Unconfirmed }
