package scenario

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestFault has a case for each single fault of a client, a registry or the disk that a tidepool must survive.
// Guards against GHSA-vh4v-2xq2-g5cg, CVE-2026-50151, opa#6580, renovate#3877, moby#50065, soci#1974, GHSA-qv35-3gw6-8q4j, zot#4184, zot#4246,
// harbor#18170, slowloris, CVE-2020-7219.
func TestFault(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		name string
		test func(t *testing.T)
	}{
		{"client leaves in the middle", clientLeaves},
		{"client reads a byte per second", slowReaders},
		{"a thousand clients of one cold blob", thousandClients},
		{"a thousand cold blobs at once", thousandBlobs},
		{"retry storm", retryStorm},
		{"client wants no cache", noCache},
		{"digest that no tag has named", byDigest},
		{"connection refused", func(t *testing.T) { connectionRefused(t); noSuchName(t) }},
		{"black hole", blackHole},
		{"accepts and never answers", noAnswer},
		{"stalls in the middle", stalls},
		{"truncates", truncates},
		{"sends too much", sendsTooMuch},
		{"wrong bytes", func(t *testing.T) { wrongBytes(t); wrongRange(t) }},
		{"rate limit", rateLimit},
		{"credentials rotated", credentials},
		{"tag and digest deleted", deleted},
		{"server errors for an hour", serverErrors},
		{"tag moves during a pull", tagMoves},
		{"child of an index missing", childMissing},
		{"signed URL expires", signedURLExpires},
		{"token server misbehaves", tokenServer},
		{"mirrors disagree", mirrorsDisagree},
		{"slow upstream, many clients", slowUpstream},
		{"no space on disk", diskFull},
		{"bit flip at rest", bitFlip},
		{"file replaced", replaced},
		{"slow disk", slowDisk},
		{"two processes on one directory", twoProcesses},
	} {
		bubble(t, c.name, c.test)
	}
}
