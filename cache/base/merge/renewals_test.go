package merge_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
)

func TestRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := merge.Renewals[string, int]{Pause: time.Second, Retry: 10 * time.Second}
		defer r.Close()
		calls, down := 0, error(nil)
		expect := func(when string, least, want int, fails error) {
			t.Helper()
			got, _, err := r.Get(t.Context(), "a", func(n int) bool { return n >= least }, func(context.Context) (int, time.Time, error) {
				calls++
				return calls, time.Now().Add(100 * time.Second), down
			})
			if got != want && err == nil || !errors.Is(err, fails) {
				t.Errorf("%s: %d, %v, want %d, %v", when, got, err, want, fails)
			}
			synctest.Wait()
		}
		expect("at first", 0, 1, nil)
		expect("again", 0, 1, nil)
		expect("another is wanted at once", 2, 1, nil)
		time.Sleep(time.Second)
		expect("another is wanted after the pause", 2, 2, nil)
		time.Sleep(81 * time.Second)
		expect("soft, and renewed behind the answer", 0, 2, nil)
		expect("renewed", 0, 3, nil)
		down = errors.New("down")
		time.Sleep(90 * time.Second)
		expect("soft, and not renewed", 0, 3, nil)
		time.Sleep(9 * time.Second)
		before := calls
		expect("not asked again so soon", 0, 3, nil)
		if calls != before {
			t.Errorf("%d calls within the pause", calls-before)
		}
		time.Sleep(time.Second)
		expect("over", 0, 0, down)
		down = nil
		time.Sleep(10 * time.Second)
		expect("back", 0, calls+1, nil)
		refused := errors.New("refused")
		r.Refuse(func(int) bool { return true }, time.Minute, refused)
		expect("refused", 0, 0, refused)
		time.Sleep(time.Minute)
		expect("another after a refusal", 0, calls+1, nil)
	})
}

// TestFailuresReplaceNoValues checks that calls that fail, as those with wrong logins do, push out no values of others.
func TestFailuresReplaceNoValues(t *testing.T) {
	var r merge.Renewals[int, string]
	defer r.Close()
	serves := func(string) bool { return true }
	get := func(key int, err error) (value string, fresh bool) {
		value, fresh, _ = r.Get(t.Context(), key, serves, func(context.Context) (string, time.Time, error) {
			return "token", time.Now().Add(time.Hour), err
		})
		return value, fresh
	}
	get(0, nil)
	for key := range 10_000 {
		get(key+1, errors.New("wrong login"))
	}
	if value, fresh := get(0, nil); value != "token" || fresh {
		t.Errorf("%q, fresh: %v", value, fresh)
	}
}
