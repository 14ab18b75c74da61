package upstream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func TestPullIsRelayedOnceAlsoByAMemberWithAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := limitingIn(t)
		first, elsewhere, last := l.registries(t, nil), l.registries(t, nil), l.registries(t, nil)
		l.RateLimit(100, 6*time.Hour, "192.0.2.99")
		mustSlurp(t, elsewhere, tagRef("latest"))
		l.RateLimit(100, 6*time.Hour, "192.0.2.7")
		mustSlurp(t, last, tagRef("latest"))
		time.Sleep(time.Second)
		began := time.Now()
		mustSlurp(t, first, tagRef("latest"))
		gathered(t, first, last)
		settle()
		tell := func(from, to *upstream.Registries) (isNews bool) {
			news, _ := from.Spending(began)
			_, changed := to.Spending(began)
			if err := to.HearSpending(news); err != nil {
				t.Fatal(err)
			}
			select {
			case <-changed:
				return true
			default:
				return false
			}
		}
		if !tell(first, elsewhere) || !tell(elsewhere, last) || tell(last, first) || tell(last, elsewhere) {
			t.Error("want the pull to be news for each member once")
		}
		for member, want := range map[*upstream.Registries]int{elsewhere: 1, last: 2} {
			if got := member.Spenders(); len(got) != 1 || got[0].Pulls != want {
				t.Errorf("got %+v, want %d pulls from its own address", got, want)
			}
		}
	})
}
