package metadata

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

func TestOnlySmallRenewalsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := Open(filepath.Join(t.TempDir(), "facts.db"), zap.NewNop())
		defer db.Close()
		go db.Run(t.Context())
		wantWritten := func(after time.Duration, want int, what string) {
			t.Helper()
			time.Sleep(after)
			got := 0
			db.scanFile("", func(string, []byte) bool { got++; return true })
			if got != want {
				t.Errorf("%s: the file has %d records, want %d", what, got, want)
			}
		}
		value := []byte("x")
		db.Renew("a", value, time.Hour)
		wantWritten(time.Minute, 0, "soon after a renewal")
		wantWritten(renewalInterval, 1, "later")
		db.Renew("b", value, time.Hour)
		db.Put("c", value)
		wantWritten(time.Second, 3, "after a change that follows a renewal")
		db.Renew("d", value, maxRenewal+1)
		wantWritten(time.Second, 4, "after the renewal of an old record")
		db.Renew("e", value, -1)
		wantWritten(time.Second, 5, "after a record was backdated")
	})
}
