package cache

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// TestAskedAgain has many clients with the same address that request a blob again. Its file must be verified once for
// all of them, and not for clients that request it for the first time.
func TestAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 50
		w, files := newTestObjects(3<<20), &openFiles{FS: disk.OS{}}
		c := mustOpen(t, w, Options{Dir: t.TempDir(), FS: files, ScrubRate: -1})
		if err := w.pullAll(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		here := content.WithClient(t.Context(), "192.0.2.1")
		hashed := func(clients int) int64 {
			before := files.opened.Load()
			inParallel(clients, func(int) {
				if err := w.pullAll(here, c); err != nil {
					t.Error(err)
				}
			})
			return files.opened.Load() - before - int64(clients) // each client opens the file too
		}
		if n := hashed(1); n != 0 {
			t.Errorf("hashed %d times for the first client", n)
		}
		if n := hashed(clients); n != 1 {
			t.Errorf("hashed %d times for all the others", n)
		}
		if n := hashed(clients); n != 0 {
			t.Errorf("hashed %d times just after that", n)
		}
		mustClose(t, c)
	})
}
