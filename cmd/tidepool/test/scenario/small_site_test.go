package scenario

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func (w *pool) metadataFile() string { return filepath.Join(w.plan.dir, "store", "facts.db") }

func (w *pool) rebootWithClockOffBy(d time.Duration) {
	w.close()
	w.plan.environment.Now = func() time.Time { return time.Now().Add(d) }
	w.open()
}

func (w *pool) setOffline(isOffline bool) {
	w.order(http.MethodPut, "/api/v1/offline", fmt.Sprintf(`{"offline":%t}`, isOffline)).is(w.t, http.StatusOK)
}

// retainFor gives a fleet a retention rule, and pushes the tags 1 to 3. It returns a function that waits until they have an age.
func (f *fleet) retainFor(keep string) (awaitAge func(time.Duration)) {
	for _, w := range f.members {
		w.plan.file = strings.Replace(w.plan.file, "push: {rules: [", "push: {untagged: 10m, rules: [{on: '**', newest: 1, keep: "+keep+"}, ", 1)
	}
	f.restart(false, f.members...)
	time.Sleep(20 * time.Second)
	for n := range 3 {
		f.members[0].pushImage(apps+"/app", fmt.Sprint(n+1), smallImage(n))
	}
	pushed := time.Now()
	return func(age time.Duration) { time.Sleep(time.Until(pushed.Add(age))) }
}

func (f *fleet) replaceEachMember() {
	for _, w := range f.members {
		f.restart(true, w)
		f.settle()
	}
}

func TestRetentionContinuesWhenMembersAreReplaced(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		awaitAge := f.retainFor("12m")
		awaitAge(3 * time.Minute)
		f.members[2].get("/v2/"+apps+"/app/manifests/1").is(t, http.StatusOK)
		f.replaceEachMember()
		awaitAge(14 * time.Minute)
		f.members[0].hasTags(apps+"/app", "1 3")
		awaitAge(17 * time.Minute)
		f.members[0].hasTags(apps+"/app", "3")
	})
}

func TestOneMembersLostMetadataDelaysRetentionEverywhere(t *testing.T) {
	testenv.Extended(t)
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		awaitAge := f.retainFor("12m")
		awaitAge(3 * time.Minute)
		orFatal(t, os.Remove(f.members[2].metadataFile()))
		f.restart(false, f.members[2])
		f.replaceEachMember()
		awaitAge(14 * time.Minute)
		f.members[0].hasTags(apps+"/app", "1 2 3")
		awaitAge(17 * time.Minute)
		f.members[0].hasTags(apps+"/app", "3")
	})
}

func TestImagesInUseOutlastLostRecords(t *testing.T) {
	for name, mishap := range map[string]func(*pool){
		"lost metadata":      func(w *pool) { orFatal(w.t, os.Remove(w.metadataFile())) },
		"a boot years ahead": func(w *pool) { w.rebootWithClockOffBy(3650 * aDay) },
	} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			image := o.PutImage(repo, "1", origintest.Spec{})
			w := inBubble(t, o)
			w.runs("1", image)
			time.Sleep(time.Minute)
			mishap(w)
			time.Sleep(time.Minute)
			w.rebootWithClockOffBy(0)
			time.Sleep(5 * time.Minute)
			w.survives("1 of 1")
			w.setOffline(true)
			w.runs("1", image)
		})
	}
}

func TestImportSupersedesATagFromTheFuture(t *testing.T) {
	for name, isPinned := range map[string]bool{"cached": false, "pinned": true} {
		bubble(t, name, func(t *testing.T) {
			o := origintest.New()
			w := inBubble(t, o, plan{file: "access: {open: true}\nupstreams: {docker.io: {push: true}}\n" + neverFresh})
			w.runs("1", o.PutImage(repo, "1", origintest.Spec{}))
			if isPinned {
				w.pin("app:1")
			}
			w.rebootWithClockOffBy(-2 * time.Hour)
			w.setOffline(true)
			imported := smallImage(1)
			client := w.client
			w.client = &http.Client{Transport: importing{client.Transport}}
			w.pushImage("docker.io/"+repo, "1", imported)
			w.client = client
			w.runs("1", imported)
			time.Sleep(3 * time.Hour)
			w.runs("1", imported)
			w.setOffline(false)
			time.Sleep(5 * time.Minute)
			w.runs("1", o.PutImage(repo, "1", origintest.Spec{Seed: 2}))
		})
	}
}

// changesOf returns in how many of the next minutes a file changes. It calls each at the start of every minute.
func changesOf(t *testing.T, file string, minutes int, each func()) (changes int) {
	read := func() string {
		synctest.Wait()
		data, err := os.ReadFile(file)
		orFatal(t, err)
		return string(data)
	}
	for range minutes {
		before := read()
		each()
		time.Sleep(time.Minute)
		if read() != before {
			changes++
		}
	}
	return changes
}

func TestPollingRecallsNeedsNoNewConnectionsOrWrites(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		var dials atomic.Int32
		s := siteOf(t, inBubble(t, o), 0, func(p *plan) {
			p.environment.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
				dials.Add(1)
				return p.net.DialContext(ctx, network, addr)
			}
		})
		s.pulls("1", o.PutImage(repo, "1", origintest.Spec{}))
		time.Sleep(20 * time.Minute)
		dials.Store(0)
		if writes := changesOf(t, s.metadataFile(), 20, func() {}); writes > 0 || dials.Load() > 0 {
			t.Errorf("%d writes and %d new connections in 20 idle minutes, want none", writes, dials.Load())
		}
	})
}

func TestCacheHitsShareMetadataWrites(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o, plan{file: neverFresh})
		w.runs("1", image)
		time.Sleep(20 * time.Minute)
		if writes := changesOf(t, w.metadataFile(), 25, func() { w.runs("1", image) }); writes != 2 {
			t.Errorf("%d writes in 25 minutes with a pull in each, want one every ten minutes", writes)
		}
	})
}

func TestReportCountsBackgroundDownloads(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		warmed := o.PutImage(repo, "warmed", origintest.Spec{})
		w := inBubble(t, o)
		w.pin("app:warmed")
		w.pulls("warmed", warmed)
		w.pulls("cold", o.PutImage(repo, "cold", origintest.Spec{Seed: 1}))
		w.close()
		w.open()
		const lookups = 500 // bytes of referrers lists
		got := docOf[reports.Report](t, w, "/api/v1/report")
		if got.Background < warmed.Size() || got.Background > warmed.Size()+lookups {
			t.Errorf("%d bytes in the background, want the %d of the warmed image", got.Background, warmed.Size())
		}
	})
}
