package scenario

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestDeletionUncoversTheRegistrysImage is a return to an earlier image that must happen, even while the registry cannot confirm it.
func TestDeletionUncoversTheRegistrysImage(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		const repo = "docker.io/" + winningRepo
		hub := origintest.New()
		original, pushed := smallImage(1), smallImage(2)
		hub.Put(winningRepo, "1", original)
		f := startFleet(t, hub, 3, fleetSetup{takesPushes: true})
		want := func(image *origintest.Image) {
			t.Helper()
			f.settle()
			for _, m := range f.members {
				if got := m.nodeGets(repo, "1"); got != image.Top.Digest.String() {
					t.Fatalf("%s serves %s, want %s", m.cluster.Name, got, image.Top.Digest)
				}
			}
		}
		want(original)
		hub.When().Status(http.StatusServiceUnavailable)
		f.members[0].pushImage(repo, "1", pushed)
		want(pushed)
		f.members[0].send("DELETE", "/v2/"+repo+"/manifests/1", nil).is(t, http.StatusAccepted)
		want(original)
		want(original)
	})
}

// replacedTag is a tag that is pushed or imported several times.
type replacedTag struct {
	twinName
	digests []string      // in the order of their pushes
	newest  map[*pool]int // the latest of them that each member has served
}

// replaceWhileAway moves a tag while a member is away. That member returns with the replaced image on its disk, and no member may go back
// to it. The step has its own source of randomness, so that the seeds which found other bugs keep their histories.
func (w *twins) replaceWhileAway(random *rand.Rand, name string) {
	registries := []string{offlineRegistry, offlineRegistry, apps}
	if w.cluster.takesPushes {
		registries = append(registries, "docker.io")
	}
	repo := fmt.Sprint(pick(random, registries...), "/", name, random.IntN(1000))
	x := &replacedTag{twinName: twinName{repo, "stable"}, newest: map[*pool]int{}}
	w.replace(x, pick(random, w.cluster.members...))
	w.checkOrder(x, w.cluster.members)

	for _, i := range random.Perm(len(w.cluster.members)) {
		away := w.cluster.members[i]
		present := slices.Delete(slices.Clone(w.cluster.members), i, i+1)
		if random.IntN(2) == 0 {
			w.cluster.stopWithoutHandover(away)
		}
		w.logf("%s stops", away.cluster.Name)
		away.close()
		time.Sleep(pick(random, 2*time.Second, 20*time.Second))
		w.replace(x, pick(random, present...))
		w.checkOrder(x, present)
		time.Sleep(pick(random, 0, 3*time.Second, 40*time.Second))

		w.logf("%s starts", away.cluster.Name)
		w.cluster.connect(&away.plan)
		away.open()
		for pause := 10 * time.Millisecond; pause < 10*time.Second; pause *= 2 {
			w.checkOrder(x, pick(random, present, w.cluster.members))
			time.Sleep(pause)
		}
		w.cluster.awaitReady(away)
		w.compareAt(w.cluster.members, x.twinName)
	}
	w.names = append(w.names, x.twinName)
}

func (w *twins) replace(x *replacedTag, at *pool) {
	image := w.newImage()
	x.digests = append(x.digests, image.Top.Digest.String())
	isImport := strings.HasPrefix(x.repo, offlineRegistry) && len(x.digests)%2 == 0
	w.logf("push %s:%s as %s, at %s (import: %t)", x.repo, x.reference, image.Top.Digest, at.cluster.Name, isImport)
	for _, m := range []*pool{w.single, at} {
		client := m.client
		if isImport {
			m.client = &http.Client{Transport: importing{client.Transport}}
		}
		m.pushImage(x.repo, x.reference, image)
		m.client = client
	}
}

// checkOrder fails if a member serves an image that was pushed before one that it has already served.
func (w *twins) checkOrder(x *replacedTag, members []*pool) {
	w.t.Helper()
	for _, m := range members {
		got := m.nodeGets(x.repo, x.reference)
		version := slices.Index(x.digests, got)
		if version >= 0 && version < x.newest[m] {
			w.fail("%s %s: %s has returned to %s, want %s or a later image", x.repo, x.reference, m.cluster.Name, got, x.digests[x.newest[m]])
		}
		x.newest[m] = max(x.newest[m], version)
	}
}
