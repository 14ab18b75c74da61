package upstream

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestGate checks what a gate says to a fetch, a login and a request, after each kind of result.
func TestGate(t *testing.T) {
	fetch, request := entry{kind: wholeFetch}, entry{kind: httpRequest}
	bob, alice := credential{username: "bob", password: "x"}, credential{username: "alice", password: "x"}
	noPulls := func(_ *testing.T, g *gate) { g.pulls.block("bob", time.Now().Add(time.Hour)) }
	pull := func(l credential) entry { return entry{kind: withLogin, login: l, pull: true} }
	limitFor := func(d time.Duration) func(*testing.T, *gate) {
		return func(t *testing.T, g *gate) { result(t, g, request, &content.LimitedError{Until: time.Now().Add(d)}) }
	}
	for name, c := range map[string]struct {
		before func(*testing.T, *gate)
		enters entry
		waits  time.Duration // at least
		kind   error         // of the refusal; nil: it passes
		whose  string
		until  time.Duration // at least
	}{
		"nothing happened": {func(*testing.T, *gate) {}, fetch, 0, nil, "", 0},
		"one failure":      {func(t *testing.T, g *gate) { result(t, g, fetch, broken("x")) }, fetch, 0, nil, "", 0},
		"three failures": {func(t *testing.T, g *gate) {
			for range 3 {
				result(t, g, fetch, broken("x"))
				time.Sleep(time.Millisecond)
			}
		}, fetch, 0, content.ErrUnavailable, "", firstPause/2 - time.Millisecond}, // the pause began before the last sleep
		"a limit that ends soon":  {limitFor(5 * time.Second), request, 5 * time.Second, nil, "", 0},
		"a limit that does not":   {limitFor(time.Hour), request, 0, content.ErrLimited, "", time.Hour},
		"a login without pulls":   {noPulls, pull(bob), 0, content.ErrLimited, "bob", time.Hour},
		"the login of another":    {noPulls, pull(alice), 0, nil, "", 0},
		"what is no pull":         {noPulls, entry{kind: withLogin, login: bob}, 0, nil, "", 0},
		"a login that is refused": {func(t *testing.T, g *gate) { g.refuseLogin(bob) }, entry{kind: withLogin, login: bob}, 0, errSuspended, "", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			h, err := New([]Config{{Name: "reg.test"}}, Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer h.Close()
			g := &h.configured["reg.test"].endpoints[0].gate
			c.before(t, g)
			began := time.Now()
			v, err := g.enter(waitingSince(t.Context(), began), c.enters)
			if took := time.Since(began); !errors.Is(err, c.kind) || took < c.waits || took > c.waits*6/5 {
				t.Fatalf("%s: %v after %v, want %v after %v", name, err, took, c.kind, c.waits)
			}
			if err == nil {
				v.leave(nil)
				return
			}
			var until time.Time
			if limit, ok := errors.AsType[*content.LimitedError](err); ok {
				until = limit.Until
				if limit.Whose != c.whose {
					t.Errorf("%s: the limit of %q, want %q", name, limit.Whose, c.whose)
				}
			} else if outage, ok := errors.AsType[*content.OutageError](err); ok {
				until = outage.Until
			}
			if c.until > 0 && until.Before(began.Add(c.until)) {
				t.Errorf("%s: until %v, want %v later", name, until, c.until)
			}
		})
	}
}

// result has an entry pass and leave with a result.
func result(t *testing.T, g *gate, in entry, err error) {
	v, refusal := g.enter(t.Context(), in)
	if refusal != nil {
		t.Fatal(refusal)
	}
	v.leave(err)
}
