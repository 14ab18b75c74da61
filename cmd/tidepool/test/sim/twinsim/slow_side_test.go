package twinsim

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The third side of the twin test: a dependency that is slow but works gives what a healthy one gives, only later.
func TestSlowIsNotBroken(t *testing.T) {
	testenv.Slow(t)
	for i, seed := range tunetest.Seeds(t, 100, 12, 0, 5, 10, 19) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			if i > 0 {
				testenv.Extended(t)
			}
			t.Parallel()
			h := newSlowHistory(seed)
			var healthy, slow *slowRecord
			synctest.Test(t, func(t *testing.T) { healthy = runSlowSide(t, h, false) })
			synctest.Test(t, func(t *testing.T) { slow = runSlowSide(t, h, true) })
			if violations := slow.worseThan(healthy, h); len(violations) > 0 {
				t.Errorf("%+v\n%v:\n%s", h.setup, h.fault, strings.Join(violations, "\n"))
			}
		})
	}
}

// newSlowHistory adds the steps to a random history that are most likely to run into a timer.
func newSlowHistory(seed uint64) *history {
	a := &author{dice: dice{rand.New(rand.NewPCG(seed, 1))}, history: newHistory(seed, slowComponents)}
	add := func(op *operation, m image, at time.Duration) {
		s := a.newStep(op, m)
		s.at = at
		a.during = append(a.during, s)
	}
	named := func(name string) image { return image{repo: "team/" + name, registry: a.fault.registry} }

	rollout := named("rollout")
	a.images = append(a.images, rollout)
	a.before = append(a.before, a.newStep(pull, rollout), a.newStep(moveTag, rollout))
	a.pause = 2*tagTTL + 10*time.Second
	add(pullImpatiently, rollout, 0)
	if a.fault.hang == beginsLayersLate {
		cold := named("cold")
		a.images = append(a.images, cold)
		a.before = append(a.before, a.newStep(pull, cold), a.newStep(moveTag, cold))
		add(pull, cold, time.Second)
	}
	add(warm, named("warmed"), time.Duration(a.IntN(12))*time.Second)
	add(pin, named("pinned"), time.Duration(a.IntN(12))*time.Second)
	if a.setup.takesPushes {
		own := image{repo: "team/own", registry: hub}
		a.before = append(a.before, a.newStep(push, own))
		add(pullPushed, own, 40*time.Second)
	}
	if a.fault.hang == beginsLayersLate && !a.setup.isAged { // Their blobs outnumber the download slots.
		for i := range 24 {
			add(pull, named(fmt.Sprint("crowd", i)), 100*time.Second)
		}
	}
	for i, s := range a.during {
		if a.fault.holdsTheLockOf(s) {
			a.during[i].at += 2 * time.Minute
		}
	}
	return a.history
}

// holdsTheLockOf reports whether a step would merely wait for the mutex that the slow call holds. Virtual time stands still meanwhile.
func (f fault) holdsTheLockOf(s step) bool {
	probesForPush := s.operation == push || s.operation == export // Any HEAD of a blob may be the start of a push.
	return probesForPush && f.isOfDisk() || s.operation == pin && f.hang == syncsALargeLayer
}

// slowRecord is what has happened on the healthy or the slow side.
type slowRecord struct {
	during  []outcome
	offline map[image]attempt // a pull during an outage, after background work has settled
	health  []string          // what it has reported about the slow dependency
}

func runSlowSide(t *testing.T, h *history, isSlow bool) *slowRecord {
	w := newWorld(t, h)
	w.prepare()
	if w.fault.isOfDisk() { // so that stored content has to come from the disk
		w.Stop(w.servers...)
		w.Start(w.servers...)
		time.Sleep(time.Minute)
	}
	r := &slowRecord{during: make([]outcome, len(h.during)), offline: map[image]attempt{}}
	speedUp := func() {}
	if isSlow {
		speedUp = h.fault.fail(w, h.fault.hang)
	}
	var clients sync.WaitGroup
	for i, s := range h.during {
		clients.Go(func() {
			time.Sleep(s.at)
			r.during[i] = w.perform(s)
		})
	}
	for range 3 * time.Minute / sampleEvery {
		time.Sleep(sampleEvery - time.Millisecond)
		r.health = append(r.health, w.healthReports(w.exits)...)
	}
	clients.Wait()
	speedUp()
	time.Sleep(settleTime)
	for _, registry := range slices.Concat(w.endpoints[hub], w.endpoints[corp]) {
		registry.When().Status(http.StatusServiceUnavailable)
	}
	for _, s := range h.during {
		_, isChecked := r.offline[s.image]
		if !isChecked && slices.Contains([]*operation{pull, pullImpatiently, warm, pin}, s.operation) {
			s.operation = pull
			r.offline[s.image] = w.perform(s).last()
		}
	}
	return r
}

// settleTime is enough for background work, including a retry.
const settleTime = 4 * time.Minute

func (r *slowRecord) worseThan(healthy *slowRecord, h *history) (violations []string) {
	for i, s := range h.during {
		want := healthy.during[i][0]
		got := r.during[i][0]
		isOutdated := got.version < min(want.version, got.due) && !h.delaysTags()
		isWorse := got.err != nil || got.isPartial && !want.isPartial || isOutdated
		switch {
		case want.err != nil:
			violations = append(violations, fmt.Sprintf("at %v, %v: the healthy side %v, want success", s.at, s, want))
		case isWorse:
			violations = append(violations, fmt.Sprintf("at %v, %v: %v, want %v", s.at, s, got, want))
		}
	}
	for m, want := range healthy.offline {
		if got := r.offline[m]; want.err == nil && got.err != nil {
			violations = append(violations, fmt.Sprintf("in a later outage, a pull of %s %v, want it to be cached", m.repo, got))
		}
	}
	i := slices.IndexFunc(r.health, func(report string) bool { return strings.Contains(report, " is down") })
	if i >= 0 && !h.setup.hasSecondEndpoint { // An endpoint that loses a race is reported.
		violations = append(violations, fmt.Sprintf("health reported %q, want it to say at most that the registry is slow", r.health[i]))
	}
	return violations
}

// delaysTags allows an earlier digest, because a cached tag is served after 2 seconds. To a member, another one with a slow disk is a slow
// registry, and so is such a central cache to a site.
func (h *history) delaysTags() bool {
	asksSlowCache := h.setup.topology != single && h.fault.isOfDisk()
	return h.fault.hang == sendsManifestsLate || asksSlowCache
}

const (
	beginsLayersLate   manner = "takes 45 seconds to begin a layer"
	sendsManifestsLate manner = "takes 22 seconds for a manifest"
	isNarrow           manner = "takes up to a minute for a layer"
	pauses             manner = "pauses its writes for 12 seconds"
	syncsALargeLayer   manner = "syncs for a minute, and reads slowly meanwhile"
)

var (
	slowDisk       = &component{name: "disk", hangs: []manner{pauses, syncsALargeLayer}, healthCheck: disk.healthCheck, fail: slowDownDisk}
	slowComponents = []*component{
		{name: "registry", hangs: []manner{beginsLayersLate, sendsManifestsLate}, healthCheck: cdn.healthCheck, fail: slowDownRegistry},
		{name: "link", hangs: []manner{isNarrow}, healthCheck: cdn.healthCheck, fail: slowDownRegistry},
		slowDisk,
	}
)

func (f fault) isOfDisk() bool { return f.component == disk || f.component == slowDisk }

// slowDownRegistry spares the probes, which are HEAD requests and requests for one byte, except those for the new image of
// team/cold. Once a node has the digest of the rollout, not even a slow probe may take that back.
func slowDownRegistry(w *world, how manner) (end func()) {
	first := w.endpoints[w.fault.registry][0]
	isDownload := origintest.Where(func(r *origintest.Request) bool { return r.Method == http.MethodGet && r.Range != "bytes=0-0" })
	began := time.Now()
	isLateProbe := origintest.Where(func(r *origintest.Request) bool { return !isDownload(r) && r.Time.Sub(began) > 20*time.Second })
	first.When(origintest.Blob, origintest.Repo("team/rollout"), isLateProbe).Once().Delay(5 * time.Second)
	switch how {
	case beginsLayersLate:
		moved := build(image{repo: "team/cold", registry: w.fault.registry}, 1)
		isCold := func(r *origintest.Request) bool { // as at a Nexus that fetches a layer before it responds, even to a probe
			return slices.ContainsFunc(moved.Blobs, func(blob origintest.Item) bool { return blob.Digest == r.Digest })
		}
		isLate := origintest.Where(func(r *origintest.Request) bool { return isDownload(r) || isCold(r) })
		return first.When(origintest.CDN, isLate).Delay(45 * time.Second).End
	case sendsManifestsLate:
		return first.When(origintest.Manifest, isDownload, origintest.Where((*origintest.Request).Authorized)).Delay(22 * time.Second).End
	}
	rate := int64(32)
	if w.setup.topology == cluster { // These layers are smaller than the tail that an owner withholds, for which a member waits 20 seconds.
		rate = 128
	}
	return first.When(origintest.CDN, isDownload).Pace(rate).End
}

func slowDownDisk(w *world, how manner) (end func()) {
	began := time.Now()
	w.volume.spoil.Store(new(func(kind diskCall) error {
		switch elapsed := time.Since(began); {
		case how == pauses && kind != diskRead:
			time.Sleep(12*time.Second - elapsed)
		case how == syncsALargeLayer && kind == diskSync:
			time.Sleep(time.Minute - elapsed)
		case how == syncsALargeLayer && kind == diskRead:
			time.Sleep(min(6*time.Second, time.Minute-elapsed))
		}
		return nil
	}))
	return func() { w.volume.spoil.Store(nil) }
}
