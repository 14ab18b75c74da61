package node

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

func TestLongListIsAwaitedOnlyFromAMemberThatResponds(t *testing.T) {
	takes := func(d time.Duration) request {
		return func(ctx context.Context, _ string) error { return system.Sleep(ctx, d) }
	}
	synctest.Test(t, func(t *testing.T) {
		if err := whileResponsive(time.Second, takes(time.Millisecond), takes(20*time.Second))(t.Context(), "busy"); err != nil {
			t.Errorf("a busy member: got %v, want its list", err)
		}
		began := time.Now()
		err := whileResponsive(time.Second, takes(time.Hour), takes(time.Hour))(t.Context(), "frozen")
		if took := time.Since(began); err == nil || took != 2*time.Second {
			t.Errorf("a frozen member: got %v after %v, want an error after one probe", err, took)
		}
	})
}
