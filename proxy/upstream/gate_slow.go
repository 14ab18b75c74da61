package upstream

import (
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/system"
)

// This file tells a slow endpoint from a dead one. One overdue object proves nothing, so two other signs open the circuit:
//
//   - A ping, which is a request for the base of the API on a new connection, fails.
//   - Several objects hang, and nothing has succeeded meanwhile. Then cached images and other endpoints are used at once, but as long as
//     pings succeed, a client with nothing else to go on is still let through.

// watchFor is how long an unreachable endpoint is pinged after the last request that was answered from the cache instead.
const watchFor = 10 * time.Minute

// noteSlow records that a fetch is overdue, or has stalled.
func (g *gate) noteSlow(p *visit, why error) {
	g.changeHealth(why, func(h *health) {
		if !p.isProbe && !h.heard.After(p.since) {
			h.hang(p, time.Now(), why.Error())
		}
		h.end(p.trial)
	})
	g.suspect(p)
}

// hang counts an object that does not arrive. The gate's mutex must be held.
func (h *health) hang(p *visit, now time.Time, why string) {
	if len(h.hanging) < patience && !slices.Contains(h.hanging, p.object) {
		h.hanging = append(h.hanging, p.object)
	}
	isTrial := p.trial != nil && p.trial == h.trial
	if isTrial || h.opened == 0 && len(h.hanging) == patience {
		h.count(now, why)
		h.open(now)
	}
}

// suspect pings the endpoint on behalf of a slow fetch, unless that is under way. Other endpoints are asked first in the meantime.
func (g *gate) suspect(p *visit) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isSuspect || p.isProbe {
		return
	}
	g.isSuspect = true
	go func() {
		began := time.Now()
		isDown, err := g.ping()
		g.changeHealth(err, func(h *health) {
			g.isSuspect = false
			if isDown {
				h.fail(began, time.Now(), err.Error(), true)
				h.hitClient = h.hitClient || !p.isBackground
			} else if err == nil {
				h.hitClient = false
			}
		})
		if isDown && p.trial != nil && faultOf(err).status == 0 { // the outage continues, and the trial's client should hear so
			p.cancel(err)
		}
	}()
}

// ping requests the base of the API on a new connection. Any response but a server error will do, so it needs no credentials.
func (g *gate) ping() (isDown bool, err error) {
	responses := g.responses.Load()
	h := &hop{client: g.client, e: g.at, q: query{method: http.MethodGet}, url: g.at.url("", "", "")}
	f := h.start(content.WithUrgency(g.client.shared.closing, content.Revalidation), true)
	defer f.abandon()
	select {
	case <-f.connected:
	case <-f.done:
	}
	select {
	case <-f.done:
	case <-time.After(overdueAfter):
		err = brokenAt(h.host(), stepResponse, "nothing arrived within %v, even for /v2/ on a new connection", overdueAfter)
		return g.responses.Load() == responses, err // if everything is slow, another request has been answered by now
	}
	r, err := f.result()
	if err != nil {
		return faultOf(err).blame && g.responses.Load() == responses, err
	}
	defer r.drop()
	if r.StatusCode < http.StatusInternalServerError || r.StatusCode == http.StatusNotImplemented {
		return false, nil
	}
	err = g.client.refusal(r)
	return faultOf(err).blame, err
}

// isWatched reports whether pings, and not the fetch of a client that has a cached answer, will find out when the endpoint is back. That is
// so if it has just timed out, since the client would wait in vain. g.mu must be held.
func (g *gate) isWatched(now time.Time) bool {
	h := &g.health
	isRunning := !g.watchUntil.IsZero()
	if h.opened == 0 || !h.isSilent || !isRunning && now.Sub(h.failed) > longTrial {
		return false
	}
	g.watchUntil = now.Add(watchFor)
	if !isRunning {
		go g.watch()
	}
	return true
}

// watch pings the endpoint until it responds, and then leaves the trial to the next fetch.
func (g *gate) watch() {
	for {
		pause, isNeeded := g.nextPing()
		if !isNeeded || system.Sleep(g.client.shared.closing, pause) != nil {
			return
		}
		if pause > 0 {
			continue // a trial may have ended the outage
		}
		began := time.Now()
		isDown, err := g.ping()
		g.changeHealth(err, func(h *health) {
			if isDown && h.opened > 0 && faultOf(err).status == 0 {
				h.fail(began, time.Now(), err.Error(), true)
			} else {
				h.isSilent = false
			}
		})
	}
}

// nextPing returns how long watch has to wait, or ends the watch.
func (g *gate) nextPing() (pause time.Duration, isNeeded bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if h := &g.health; h.opened > 0 && h.isSilent && time.Now().Before(g.watchUntil) {
		return time.Until(h.trialFrom), true
	}
	g.watchUntil = time.Time{}
	return 0, false
}
