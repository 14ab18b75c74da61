package cache

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestScrubOfSmallFiles checks that scrubbing many small files needs little memory and opens few files per second.
func TestScrubOfSmallFiles(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const files, rate = 500, 1 << 20
		w := newTestObjects()
		for i := range files {
			b := staticContent()[i : i+100]
			w.add(w.put(b), b)
		}
		dir, counted := stored(t, w, true), &openFiles{FS: disk.OS{}}
		c := mustOpen(t, w, Options{Dir: dir, FS: counted, ScrubRate: rate})
		time.Sleep(time.Second)
		perSecond := counted.opened.Load()
		time.Sleep(time.Hour)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.store.Scrub(t.Context(), c.o.ScrubRate)
		runtime.ReadMemStats(&after)
		each := (after.TotalAlloc - before.TotalAlloc) / files
		t.Logf("%d files opened in a second, %d bytes allocated for each", perSecond, each)
		if perSecond > files/5 || each > 64<<10 { // with the race detector, pools drop some objects
			t.Error("more than small files are worth")
		}
		mustClose(t, c)
	})
}
