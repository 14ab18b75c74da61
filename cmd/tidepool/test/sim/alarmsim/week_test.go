package alarmsim

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestOrdinaryWeekRaisesNoAlarm(t *testing.T) {
	for name, c := range map[string]struct {
		members int
		night   time.Duration
		gate    func(*testing.T)
	}{
		"one server":                {1, 24 * time.Hour, testenv.Extended},
		"cluster":                   {3, 24 * time.Hour, testenv.NeedsLong}, // members check on each other every second, so their idle time is costly
		"cluster with short nights": {3, 20 * time.Minute, testenv.Extended},
	} {
		t.Run(name, func(t *testing.T) {
			c.gate(t)
			synctest.Test(t, func(t *testing.T) {
				w := week{newSite(t, c.members)}
				w.start(w.Members...)
				w.Hub.PutImage("library/base", "1", origintest.Spec{})
				for day := range 7 {
					w.work(day)
					switch {
					case day == 2:
						w.restartOneByOne()
					case day == 4 && c.members > 1:
						w.Stop(w.Members[2])
						w.wantAtMost(health.Warning, "after a member was stopped")
						w.start(w.Add())
					}
					time.Sleep(c.night)
					w.wantAtMost(health.Warning, fmt.Sprint("after day ", day))
				}
				w.work(7)
				w.wantAtMost(health.Info, "at the end")
				var evicted uint64
				for _, m := range w.running() {
					evicted += m.Hook.Host.Store.Stats().Evicted
				}
				if vanished := w.status(w.Members[0]).Vanished; evicted == 0 || vanished == nil {
					t.Errorf("got %d evictions and the deleted images %v, want the week to have both", evicted, vanished)
				}
			})
		})
	}
}

type week struct{ *site }

func (w week) start(members ...*deployed.Instance) {
	for _, m := range members {
		m.Settings["disk"] = "4MiB"
	}
	w.Start(members...)
}

// work is a working day of clients and CI jobs.
func (w week) work(day int) {
	w.wantPull("docker.io/library/base:1", http.StatusOK)
	w.wantPull("docker.io/library/bsae:1", http.StatusNotFound)
	w.wantPull("docker.io/library/base:lastest", http.StatusNotFound)
	w.push(fmt.Sprint("apps.corp/app:", day), uint64(100+day))
	w.wantPull(fmt.Sprint("apps.corp/app:", day), http.StatusOK)
	w.abortPull(day)
	w.wantAtMost(health.Warning, "after typos and an aborted pull")

	for job := range 4 {
		tag := fmt.Sprint(day, "-", job)
		layers := []origintest.Layer{{Size: 600 << 10, Form: origintest.Tar}}
		w.Private.PutImage("ci", tag, origintest.Spec{Seed: uint64(200 + 10*day + job), Layers: layers})
		w.wantPull("registry.corp/ci:"+tag, http.StatusOK)
		w.Private.Untag("ci", tag)
	}
	time.Sleep(10 * time.Minute)
	w.wantPull(fmt.Sprint("registry.corp/ci:", day, "-3"), http.StatusNotFound) // somebody reruns a job
	w.wantAtMost(health.Warning, "after CI tags were deleted")
}

func (w week) abortPull(day int) {
	img := w.Hub.PutImage("library/large", fmt.Sprint(day), origintest.Spec{Seed: uint64(300 + day)})
	slow := w.Hub.When(origintest.Of(img.Blobs[0].Digest)).Delay(5 * time.Second)
	defer slow.End()
	ctx, cancel := context.WithTimeout(w.T.Context(), 2*time.Second)
	defer cancel()
	if got := w.pull(ctx, fmt.Sprint("docker.io/library/large:", day)); got != 0 {
		w.T.Fatalf("got %d, want the pull to be aborted", got)
	}
}

func (w week) restartOneByOne() {
	for _, m := range w.Members {
		w.Stop(m)
		w.wantAtMost(health.Warning, "during a restart")
		time.Sleep(10 * time.Second)
		w.Start(m)
		w.wantAtMost(health.Warning, "after a restart")
	}
}

func (w week) wantAtMost(level, when string) {
	w.T.Helper()
	for _, m := range w.running() {
		for _, p := range w.status(m).Problems {
			if p.Level != health.Info && p.Level != level {
				w.T.Errorf("%s, %s reports %+v, want nothing above %s", when, m.Host, p, level)
			}
		}
	}
}
