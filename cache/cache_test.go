package cache

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/tidepool-oci/tidepool/cache/internal/download"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/test/leaktest"
)

// What the tests expect of downloads.
const (
	idleTimeout, readBatchDelay, writeTimeout = download.IdleTimeout, download.ReadBatchDelay, download.WriteTimeout
	unverifiedTail, progressStep              = download.UnverifiedTail, download.ProgressStep
	readSize, maxChunk                        = download.ReadSize, download.MaxChunk
	maxTries, maxTriesStarted                 = download.MaxTries, download.MaxTriesStarted
)

func TestMain(m *testing.M) {
	// If another use of the database has found damage, a waiting goroutine is left behind: see metadata.DB.
	leaktest.Main(m, goleak.IgnoreAnyFunction("github.com/tidepool-oci/tidepool/cache/internal/metadata.(*DB).withDB.func1"))
}

func TestPull(t *testing.T) {
	raceOnlyInShort(t)
	for _, size := range []int{0, 1, 1000, store.SmallBlob, store.SmallBlob + 1, 3 << 20} {
		for _, mode := range []string{"", "rigid", "blind", "rigid and blind"} {
			h := newFakeRegistry()
			h.noRanges, h.noSizes = mode[:min(5, len(mode))] == "rigid", len(mode) > 0 && mode[len(mode)-5:] == "blind"
			data := randomBytes(1, size)
			ref := h.addBlob("docker.io", "library/a", data)
			c := open(t, h, Options{})
			for i := range 3 {
				got, from, err := pull(t.Context(), c, ref, data)
				if err != nil {
					t.Fatalf("%d %s #%d: %d bytes from %s, %v", size, mode, i, got, from, err)
				}
				if i > 0 && from == FromUpstream {
					t.Errorf("%d %s #%d from %s", size, mode, i, from)
				}
			}
			if gets, heads := h.requestCounts(); gets != 1 || heads != 0 {
				t.Errorf("%d %s: asked %q, %q", size, mode, h.opens, h.heads)
			}
		}
	}
}
