package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestPullsWhileOneMembersFileSystemIsFrozen(t *testing.T) {
	testenv.NeedsLong(t)
	mounted := ownFileSystem(t)
	g := gatherAt(t, "")
	healthy := g.members[0]
	frozen := g.members[2]
	frozen.stop(t)
	frozen.data = filepath.Join(mounted, "data")
	frozen.args = append(frozen.args, "--cluster-name", "frozen")
	frozen.restart()
	g.settle(3)
	images := map[string]*origintest.Image{}
	pullAll := func(through *tidepool, prefix string) {
		began := time.Now()
		var pulls sync.WaitGroup
		for i := range 12 {
			repo := fmt.Sprint("team/", prefix, i)
			if images[repo] == nil {
				images[repo] = g.o.PutImage(repo, "1", origintest.Spec{Seed: uint64(len(images)), Layers: []origintest.Layer{{Size: 1 << 20}, {Size: 2 << 20}}})
			}
			img := images[repo]
			pulls.Go(func() { g.pulls(through, repo, "1", img) })
		}
		done := make(chan struct{})
		go func() {
			pulls.Wait()
			close(done)
		}()
		select {
		case <-done:
			t.Logf("12 %s images took %.1f s", prefix, time.Since(began).Seconds())
		case <-time.After(patience):
			t.Fatalf("the %s images hang, want no pull to wait for the disk", prefix)
		}
	}
	pullAll(frozen, "old")

	run(t, nil, "fsfreeze", "--freeze", mounted)
	thaw := sync.OnceFunc(func() { run(t, nil, "fsfreeze", "--unfreeze", mounted) })
	defer thaw()
	pullAll(healthy, "first")
	pullAll(healthy, "later")
	pullAll(frozen, "direct")
	requests := g.o.Count(origintest.Blob, origintest.GET)
	pullAll(frozen, "old")
	pullAll(healthy, "later")
	if n := g.o.Count(origintest.Blob, origintest.GET) - requests; n > 0 {
		t.Errorf("the registry got %d more requests, want the frozen member to serve what it has, and the others to store the rest", n)
	}
	frozen.awaitLog(t, "the disk is hung")
	if answers("http://" + frozen.admin + "/healthz") {
		t.Errorf("/healthz responds with %d, want it to report the disk", http.StatusOK)
	}
	eventually(t, "ring names the hung disk at another member", func() bool {
		return strings.Contains(run(t, nil, healthy.Path, "ring", "--admin", healthy.admin), "frozen stores nothing new")
	})

	thaw()
	eventually(t, "the disk is healthy again", func() bool { return state[health.Status](t, frozen, "/api/v1/status").Disk.Error == "" })
	stored := *state[health.Status](t, frozen, "/api/v1/status").Disk.Entries
	pullAll(frozen, "thawed")
	if now := *state[health.Status](t, frozen, "/api/v1/status").Disk.Entries; now <= stored {
		t.Errorf("the member has %d files after the thaw, want more than %d", now, stored)
	}
}
