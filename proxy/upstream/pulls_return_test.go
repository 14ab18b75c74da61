package upstream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A registry may name a time that is too late. Pulls that it reports afterwards end the block, at all members and after a restart.
func TestRemainingPullsEndABlock(t *testing.T) {
	for _, who := range []string{"the refused member", "another member", "the next process"} {
		t.Run(who, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := limitingIn(t)
				l.RateLimit(0, time.Hour, "192.0.2.7")
				l.RetryAfter()
				refused, other := l.registries(t, nil), l.registries(t, nil)
				gathered(t, refused, other)
				_, err := refused.Open(t.Context(), tagRef("latest"), cache.Whole)
				wantErr(t, err, cache.ErrLimited)
				settle()
				l.refuses(t, t.Context(), other)

				l.RateLimit(100, time.Hour, "192.0.2.7")
				time.Sleep(time.Minute)
				all := map[string][]*upstream.Registries{
					"the refused member": {refused, other}, "another member": {other, refused},
					"the next process": {l.registries(t, refused.Ledger())},
				}[who]
				if _, err := all[0].Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
					t.Fatal(err)
				}
				settle()
				for _, h := range append(all, l.registries(t, all[0].Ledger())) {
					if a := h.Stats()[0].Endpoints[0].Accounts[0]; !a.Blocked.IsZero() {
						t.Errorf("%+v, want no block", a)
					}
					mustSlurp(t, h, tagRef("latest"))
				}
			})
		})
	}
}

// A GET that the registry rejects is no pull.
func TestMissingManifestsCostNoPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		l.RateLimit(100, time.Hour, "192.0.2.7")
		h := l.registries(t, nil)
		mustSlurp(t, h, tagRef("latest"))
		for range 9 {
			_, err := h.Open(t.Context(), tagRef("none"), cache.Whole)
			wantErr(t, err, cache.ErrNotFound)
		}
		if s := h.Stats()[0]; s.Pulls != 1 || s.Endpoints[0].Accounts[0].Remaining != 99 {
			t.Errorf("%+v, want 1 pull spent and 99 left", s)
		}
	})
}
