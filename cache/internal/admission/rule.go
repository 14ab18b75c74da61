// Package admission decides which images of other registries clients get, by how long each has been known here. It has no clock, and
// makes no request: the cache says what registries name, and when.
package admission

import (
	"math"
	"time"
)

// Forever is the age that no image reaches by itself.
const Forever = time.Duration(math.MaxInt64)

// Settled is how long a tag must have had a digest. Harmful images have lasted for up to ten hours, and tags that are built each night
// have each digest for a day.
const Settled = 12 * time.Hour

// Rule says which images of a repository clients get.
type Rule struct {
	Name   string        // as in the configuration
	Age    time.Duration // how long a digest must have been known; 0: any is served
	Refuse bool          // refuse a tag that had no digest for so long; otherwise it gives the one that it has had for longest
	DryRun bool          // only tell what would be different

	RefuseNewTags bool // do so only for tags that the repository did not have when it was first seen here
}
