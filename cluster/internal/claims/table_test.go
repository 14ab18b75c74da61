package claims

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestClaimsWithoutEntriesAreBounded asks for more unknown repositories than are kept.
func TestClaimsWithoutEntriesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(Options{})
		close(c.opened)
		repo := func(i int) content.Ref { return content.Ref{Registry: "apps.corp", Repo: fmt.Sprint("r", i)} }
		inUse, done := c.use(repo(-1))
		withEntries, release := c.use(repo(-2))
		withEntries.hasEntries.Store(true)
		release()
		for i := range 3 * maxEmpty {
			_, release := c.use(repo(i))
			release()
		}
		if n, lease := c.table.empty.Len(), c.table.unknownLease(); n != maxEmpty || lease != leaseTime {
			t.Errorf("%d claims are kept, and the forgotten ones count for %v; want %d and %v", n, lease, maxEmpty, leaseTime)
		}
		time.Sleep(emptyTTL)
		c.table.expire()
		t1, t2 := c.table.kept[repo(-1).Repository()], c.table.kept[repo(-2).Repository()]
		if c.table.empty.Len() > 0 || t1 != inUse || t2 != withEntries {
			t.Errorf("%d claims have not expired, or one in use or with entries has", c.table.empty.Len())
		}
		done()
	})
}
