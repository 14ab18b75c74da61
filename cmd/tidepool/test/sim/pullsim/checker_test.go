//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

// Package pullsim checks that a pull that would work without tidepool works with it. Whenever the request of a runtime or a builder fails
// or waits, the checker asks the registry whether it would have served it. docs/reference/behavior.md lists the deliberate exceptions.
package pullsim

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPullsWorkWheneverTheRegistryWouldServeThem(t *testing.T) {
	// 9, 13 and 14 have a team's server in each topology. Those from 40 on found bugs, or a gap in the exceptions.
	seeds := tunetest.Seeds(t, 200, 0, 2, 3, 5, 9, 13, 14, 40, 55, 95, 102, 167, 184, 208, 243)
	if testing.Short() {
		seeds = seeds[:1]
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, seed == 0 || seed == 9)
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, seed)
				w.run()
				t.Logf("%d requests, %d violations, %d excused: %+v", w.requests, w.violations, w.excused, w.settings)
			})
		})
	}
}

const (
	longestWait    = 100 * time.Millisecond // the network has next to no latency, so any wait is tidepool's own
	longestBackoff = 20 * time.Second       // of an open circuit breaker
)

// request sends a client's request to any server, and checks the response.
func (w *world) request(c client, method, path string) *httptest.ResponseRecorder {
	if w.isTeamServer && strings.HasPrefix(path, "/v2/"+privateRepo+"/") {
		return w.requestWithoutPermission(c, method, path)
	}
	wouldServe := w.wouldServe(method, path)
	left := w.pullsLeft()
	began := time.Now()
	got := w.send(c, anyOf(w, w.servers), method, path)
	took := time.Since(began)
	for range left - w.pullsLeft() {
		w.spent = append(w.spent, spentPull{c, began})
	}
	if c.isBulk {
		return got
	}
	w.requests++
	isServed := got.Code == http.StatusOK
	switch {
	case isServed && (took <= longestWait || w.quirk.IsSlow):
	case wouldServe && w.wouldServe(method, path): // this request may have been the one that spent the last pull
		isBackingOff := began.Sub(w.recovered) < longestBackoff || w.obeysLateRefusal(got)
		isLate := isBackingOff || w.isRenewalPaused(path) || w.remembersDeletion(path, got, took)
		if isLate || w.isHeldForOthers(c, got) {
			w.excused++
			break
		}
		w.violate("%s %s by %v: %d after %v, but the registry would serve it (%d pulls left): %s %s", method, path, c, got.Code, took, left,
			got.Header().Get("Cache-Status"), got.Body)
	case !isServed && w.central != nil && w.send(c, w.central, method, path).Code == http.StatusOK:
		w.violate("%s %s by %v: %d, but the central cache serves it: %s", method, path, c, got.Code, got.Body)
	}
	return got
}

// requestWithoutPermission sends a request for a private image to a server that keeps those from anonymous clients.
func (w *world) requestWithoutPermission(c client, method, path string) *httptest.ResponseRecorder {
	got := w.send(c, anyOf(w, w.servers), method, path)
	if got.Code == http.StatusOK {
		w.violate("%s %s by %v: served, but it is private", method, path, c)
	}
	return got
}

var limitedUntil = regexp.MustCompile(`limits \w+ of \S+ until ([0-9T:-]+Z)`)

// obeysLateRefusal reports whether a denial ends in a moment because of a slow 429: its Retry-After was already outdated on arrival.
func (w *world) obeysLateRefusal(got *httptest.ResponseRecorder) bool {
	found := limitedUntil.FindStringSubmatch(got.Body.String())
	if !w.quirk.IsSlow || found == nil {
		return false
	}
	until, err := time.Parse(time.RFC3339, found[1])
	return err == nil && time.Until(until) <= longestBackoff
}

// remembersDeletion reports whether a slow registry got its outage response for a tag that was deleted, and has since been pushed again.
func (w *world) remembersDeletion(path string, got *httptest.ResponseRecorder, took time.Duration) bool {
	const overdueAtOwner = 12 * time.Second
	wasMissing := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusNotFound && r.Path == path })
	return got.Code == http.StatusNotFound && took >= overdueAtOwner && w.hub.Count(wasMissing) > 0
}

// isRenewalPaused reports whether a token may have been revoked within a minute after a denial in the same repository.
func (w *world) isRenewalPaused(path string) bool {
	isRecentDenial := origintest.Where(func(r *origintest.Request) bool {
		return r.Status == http.StatusForbidden && time.Since(r.Time) < time.Minute && strings.HasPrefix(path, "/v2/"+r.Repo+"/")
	})
	return strings.HasPrefix(w.quirk.Name, "revoked-token") && w.hub.Count(isRecentDenial) > 0
}

func (w *world) violate(format string, args ...any) {
	if w.violations++; w.violations <= 3 {
		w.t.Errorf("%s: %s", time.Now().Format(time.Stamp), fmt.Sprintf(format, args...))
	}
}

// wouldServe reports whether a client would get the same result directly. Where a HEAD request cannot resolve an image, the client needs a
// GET, which the pull rate limit may reject although HEAD requests are free.
func (w *world) wouldServe(method, path string) bool {
	isByTag := !strings.Contains(path, "/sha256:")
	if w.quirk.RejectsHeads || w.quirk.OmitsDigest && isByTag {
		method = http.MethodGet
	}
	return !w.isDown && !w.blocked[path] && w.hub.WouldServe(method, path, w.user)
}

func (w *world) pullsLeft() int { return w.hub.Spend(w.user, 0) }

type spentPull struct {
	by client
	at time.Time
}

// isHeldForOthers reports whether a denial is within the rule for lending: the client has had half of the limit, and other clients have
// shown that they need the rest. To a central cache, a site is a sole client.
func (w *world) isHeldForOthers(c client, got *httptest.ResponseRecorder) bool {
	var own, others int
	for _, p := range w.spent {
		switch {
		case p.by.address == c.address && time.Since(p.at) < window:
			own++
		case p.by.address != c.address && !p.by.isBulk:
			others++
		}
	}
	isDenied := w.central == nil && strings.Contains(got.Header().Get("Cache-Status"), "limited")
	return isDenied && own >= limit/2 && w.pullsLeft() <= min(limit/2, 2*others)
}
