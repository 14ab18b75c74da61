package upstream

import (
	"cmp"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/internal/chain"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/timing"
)

// Registries limit in two ways. The pull limit counts GETs of manifests for an account or an address, in windows of
// hours, and the registry reports how many are left: package quota follows it. The other limit counts requests of every kind from
// an address, and the registry only refuses: package ratelimit stays below it. This file reads both from responses.

// counted reports whether q is subject to a pull limit.
func (q query) counted() bool { return q.method == http.MethodGet && q.isForManifest() }

func (q query) isForManifest() bool { return q.write == nil && strings.HasPrefix(q.tail, "manifests/") }

// sooner returns the limit that ends first. Either may be nil.
func sooner(a, b error) error {
	var x, y *content.LimitedError
	switch {
	case !errors.As(b, &y):
		return a
	case !errors.As(a, &x), !y.Until.IsZero() && y.Until.Before(x.Until):
		return b
	}
	return a
}

// pullLimitOf reads Docker Hub's headers: "ratelimit-limit: 100;w=21600", "ratelimit-remaining: 76" and "docker-ratelimit-source: 192.0.2.7".
// It returns nil without them.
func pullLimitOf(header http.Header) *quota.Reading {
	reading := readingOf(header.Get("Ratelimit-Limit"), header.Get("Ratelimit-Remaining"))
	if reading != nil {
		reading.Source = clean(header.Get("Docker-Ratelimit-Source"))
	}
	return reading
}

func readingOf(limitHeader, remainingHeader string) *quota.Reading {
	limit, window, hasLimit := quantity(limitHeader)
	remaining, _, hasRemaining := quantity(remainingHeader)
	if !hasLimit || !hasRemaining {
		return nil
	}
	return &quota.Reading{Limit: limit, Remaining: remaining, Window: window}
}

// quantity reads "100;w=21600".
func quantity(s string) (n int64, window time.Duration, ok bool) {
	first, more, _ := strings.Cut(s, ";")
	n, ok = number(strings.TrimSpace(first))
	for param := range strings.SplitSeq(more, ";") {
		if v, found := strings.CutPrefix(strings.TrimSpace(param), "w="); found {
			seconds, _ := number(v)
			window = min(time.Duration(min(seconds, 1e9))*time.Second, quota.MaxWindow)
		}
	}
	return n, window, ok && n < quota.MaxPulls
}

// isPull reports whether r is a pull by Docker's manual, which counts one for each platform and none for an index. At the limit Docker
// Hub refuses indexes too, which is why their requests need a reservation.
func (r *response) isPull() bool {
	return r.asked.counted() && r.StatusCode == http.StatusOK && !content.IsIndex(mediaType(r.Header))
}

// limit returns the error for a limit that does not apply to the whole endpoint, and blocks the account if it applies to that.
func (c *registryClient) limit(r *response) error {
	l := c.limitOnRequests(r)
	l.Personal = markedScope(r) == chain.Object && priorityOf(r.ctx) != "" // an unmarked request may still be served
	if !r.refusesPull() {
		c.count.limitedRequests.Add(1)
		if l.Until.IsZero() {
			l.Until = time.Now().Add(timing.Short.First)
		}
		return l
	}
	defer c.shared.signalChange()
	c.count.limitedPulls.Add(1)
	l.Of, l.Whose = content.LimitOnPulls, cmp.Or(l.Whose, r.who.called())
	if c.scopeOf(r) != chain.Account {
		return l
	}
	var isNews bool
	l.Until, isNews = r.at.quota.Block(r.who.account(), l.Until)
	if isNews && r.who.caller == "" {
		c.shared.Log.Warn("an upstream's pull rate limit is used up; tidepool status shows who has spent it",
			zap.String("registry", c.name), zap.Error(l))
	}
	return l
}

// limitOnRequests returns the error for a refusal by a limit on requests.
func (c *registryClient) limitOnRequests(r *response) *content.LimitedError {
	_, text := r.refusalReason()
	return &content.LimitedError{
		Registry: c.name, Of: content.LimitOnRequests, Until: retryAfter(r.Header, text, time.Now()), Detail: text,
		Whose: r.clean(r.Header.Get("Docker-Ratelimit-Source")),
	}
}

// isLimit reports whether r is a refusal by a limit. Some registries say so only in the body.
func (r *response) isLimit() bool {
	switch s := r.StatusCode; {
	case r.isLockout():
		return false
	case s == http.StatusTooManyRequests:
		return true
	case s < 400 || s >= 500, s == http.StatusUnauthorized, s == http.StatusNotFound:
		return false
	}
	code, _ := r.refusalReason()
	return code == "TOOMANYREQUESTS"
}

// isLockout reports whether a token server has locked an account after failed logins. Docker Hub says so with the status of a rate limit.
func (r *response) isLockout() bool {
	if r.StatusCode != http.StatusTooManyRequests || !r.asked.login || !r.hasCredentials {
		return false
	}
	_, text := r.refusalReason()
	return strings.Contains(strings.ToLower(text), "failed login attempts")
}

// refusesPull reports whether r is a refusal by the pull limit, which names that limit. A HEAD request may be refused too, but only when no
// pulls are left.
func (r *response) refusesPull() bool {
	if r.foreign || !r.asked.isForManifest() {
		return false
	}
	_, text := r.refusalReason()
	if strings.Contains(text, "pull rate limit") || strings.Contains(text, " limits pulls") { // the words of Docker Hub and of tidepool
		return true
	}
	if !r.asked.counted() {
		remaining, _, ok := quantity(r.Header.Get("Ratelimit-Remaining"))
		return ok && remaining == 0
	}
	return r.Header.Get("Ratelimit-Limit") != "" || r.Header.Get("Docker-Ratelimit-Source") != ""
}

// longestWait is the longest time to wait that is accepted from an upstream.
const longestWait = 24 * time.Hour

// retryAfter returns when to ask again: by Retry-After, in seconds or as a date (RFC 9110 section 10.2.3), by
// ratelimit-reset in seconds, or by the text of GHCR's refusal: "retry-after: 985µs, allowed: 44000/minute". Zero: the
// answer does not say.
func retryAfter(header http.Header, text string, now time.Time) time.Time {
	for _, name := range []string{"Retry-After", "Ratelimit-Reset"} {
		v, _, _ := strings.Cut(header.Get(name), ";")
		if s, ok := number(v); ok && s < 1e9 { // more is a time of day, which no such header has
			return now.Add(min(time.Duration(s)*time.Second, longestWait))
		}
		if t, err := http.ParseTime(v); err == nil && t.After(now) {
			return now.Add(min(t.Sub(now), longestWait))
		}
	}
	if m := retryAfterText.FindStringSubmatch(text); m != nil {
		if d, err := time.ParseDuration(m[1]); err == nil {
			return now.Add(min(d, longestWait))
		}
	}
	return time.Time{}
}

var retryAfterText = regexp.MustCompile(`(?i)\bretry-after: *([0-9][0-9.hmsnuµμ]*s)`)
