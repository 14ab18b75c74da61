package scenario

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// fleetTest runs a test with a new fleet.
func fleetTest(t *testing.T, members int, setup fleetSetup, test func(*testing.T, *fleet)) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) { test(t, startFleet(t, origintest.New(), members, setup)) })
}

// pinSome pins a tag in each of n repositories, and returns what tidepool pin lists.
func (f *fleet) pinSome(n int) []string {
	for i := range n {
		f.hub.Put(fmt.Sprint("team/app", i), "1", smallImage(i))
		f.members[i%len(f.members)].pin(fmt.Sprint("team/app", i, ":1"))
	}
	return f.members[0].pinnedByHand()
}

func (f *fleet) wantPins(want []string) {
	f.t.Helper()
	if got := f.members[0].pinnedByHand(); !slices.Equal(got, want) {
		f.t.Errorf("the pins are %q, want %q", got, want)
	}
}

func (w *pool) health() string { return string(w.admin("/healthz?verbose").body) }

func TestPinsSurviveRolloutWithEmptyDisks(t *testing.T) {
	testenv.Extended(t)
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		want := f.pinSome(12)
		f.hub.When().Status(http.StatusServiceUnavailable)
		for _, w := range f.members {
			f.restart(true, w)
		}
		f.settle()
		f.wantPins(want)
		files := 0
		for _, w := range f.members {
			files += len(w.store.Pins())
		}
		if files != 12 {
			t.Errorf("the members have %d pin files, want one for each of the 12 images", files)
		}
	})
}

func TestPinsOfALostDiskAreFetchedAgainOrReported(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		want := f.pinSome(6)
		holder := f.members[slices.IndexFunc(f.members, func(w *pool) bool { return len(w.store.Pins()) > 1 })]
		gone := holder.store.Pins()[0]
		for _, w := range f.members {
			if _, err := w.store.Drop(t.Context(), cache.Gone{Repo: gone.Ref, Digests: gone.Digests(), UpTo: time.Now()}); err != nil {
				t.Fatal(err)
			}
		}
		f.hub.Delete(gone.Ref.Repo, gone.Manifest())
		f.stopWithoutHandover(holder)
		f.restart(true, holder)
		f.settle()
		f.wantPins(slices.DeleteFunc(want, func(image string) bool { return strings.HasPrefix(image, gone.Ref.String()) }))
		if lost := docOf[health.Status](t, holder, "/api/v1/status").Lost; len(lost) != 1 || lost[0].Image != gone.Ref.String() {
			t.Errorf("the status reports %+v as lost, want %s", lost, gone.Ref)
		}
		if metrics := string(holder.admin("/metrics").body); !strings.Contains(metrics, "tidepool_lost_images 1") {
			t.Error("tidepool_lost_images is not 1")
		}
		f.members[1].command("unpin", `{"images":[%q]}`, gone.Ref.String())
		if health := holder.health(); strings.Contains(health, "lost images") {
			t.Errorf("after the unpin, want no warning: %s", health)
		}
	})
}

func TestPinStaysAtTheMemberThatWasChosen(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		f.hub.Put(repo, "1", smallImage(1))
		for _, w := range f.members {
			w.command("warm", `{"images":["app:1"],"pin":true,"here":true}`)
		}
		f.awaitReady(f.add())
		f.settle()
		for i, w := range f.members {
			if got, want := len(w.store.Pins()) == 1, i < 3; got != want {
				t.Errorf("%s has the pin: %t, want %t", w.cluster.Name, got, want)
			}
		}
	})
}

func TestUnpinReachesAMemberThatWasAwayWhateverTheClocksSay(t *testing.T) {
	fleetTest(t, 3, fleetSetup{clockOffsets: []time.Duration{time.Hour, 0, -time.Hour}}, func(t *testing.T, f *fleet) {
		f.hub.Put(repo, "1", smallImage(1))
		f.members[0].command("warm", `{"images":["app:1"],"pin":true,"here":true}`)
		f.members[0].close()
		f.members[2].command("unpin", `{"images":["app:1"]}`)
		f.restart(false, f.members[0])
		f.wantPins(nil)
		f.members[2].command("warm", `{"images":["app:1"],"pin":true,"here":true}`)
		f.settle()
		f.wantPins([]string{"docker.io/library/app:1@" + smallImage(1).Top.Digest.String()})
		members := docOf[health.Status](t, f.members[1], "/api/v1/status").Cluster.Members
		if members[0].ClockAhead != 3600 || members[1].ClockAhead != 0 || members[2].ClockAhead != -3600 {
			t.Errorf("the status has %+v, want the first clock an hour ahead and the last an hour behind", members)
		}
	})
}

func TestPurgeReachesAMemberThatWasAwayWhateverItsClockSays(t *testing.T) {
	fleetTest(t, 3, fleetSetup{clockOffsets: []time.Duration{3 * time.Minute}}, func(t *testing.T, f *fleet) {
		img := smallImage(1)
		f.hub.Put(repo, "1", img)
		f.members[0].pulls("1", img)
		f.members[0].close()
		f.members[1].command("purge", `{"images":["app:1"]}`)
		f.restart(false, f.members[0])
		f.settle()
		for _, w := range f.members {
			if w.store.Holds(img.Top.Digest) {
				t.Errorf("%s still has the purged image", w.cluster.Name)
			}
		}
	})
}

func TestPushEndsARollbackAtAllMembers(t *testing.T) {
	fleetTest(t, 3, fleetSetup{takesPushes: true}, func(t *testing.T, f *fleet) {
		good, fixed := smallImage(1), smallImage(2)
		f.members[0].pushImage("docker.io/"+repo, "1", good)
		f.members[1].command("tag", `{"image":"app@%s","tag":"1"}`, good.Top.Digest)
		f.members[2].pushImage("docker.io/"+repo, "1", fixed)
		for _, w := range f.members {
			w.pulls("1", fixed)
		}
	})
}

func TestMemberIsUnreadyWithoutTheDecisions(t *testing.T) {
	const learnAlone, learnAmongReady = 3 * time.Second, 30 * time.Second // how long a starting member waits
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		w := f.members[2]
		w.close()
		w.plan.dir = t.TempDir()
		w.plan.environment.Dial = dialNoMember(f.network)
		f.connect(&w.plan)
		w.open()
		time.Sleep(learnAmongReady / 2)
		if a := w.admin("/readyz"); a.status != http.StatusServiceUnavailable || !strings.Contains(string(a.body), "rollbacks") {
			t.Errorf("/readyz: %v, %s; want it to wait for the decisions", a, a.body)
		}
		f.awaitReady(w)
		if health := w.health(); !strings.Contains(health, "no other member has sent") {
			t.Errorf("want a warning that it started without them: %s", health)
		}

		for _, other := range f.members {
			other.close()
		}
		f.connect(&w.plan)
		w.open()
		time.Sleep(learnAlone)
		if a := w.admin("/readyz"); strings.Contains(string(a.body), "rollbacks") {
			t.Errorf("alone, it still waits for the decisions: %s", a.body)
		}
	})
}

func dialNoMember(network *origintest.Net) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, kind, addr string) (net.Conn, error) {
		if strings.HasSuffix(addr, ":5002") {
			return nil, syscall.ECONNREFUSED
		}
		return network.DialContext(ctx, kind, addr)
	}
}

func TestDecisionsInABucketSurviveARotatedSecret(t *testing.T) {
	testenv.Extended(t)
	fleetTest(t, 3, fleetSetup{hasBucket: true}, func(t *testing.T, f *fleet) {
		const second, third = "the second secret of this test\n", "the third secret of this test\n"
		want := f.pinSome(3)
		replaceDisks := func(secrets string) {
			for _, w := range f.members {
				w.close()
			}
			f.writeSecrets(secrets)
			f.restart(true, f.members...)
			time.Sleep(30 * time.Second)
		}
		f.rotateSecret(second)
		replaceDisks(second)
		f.wantPins(want)
		replaceDisks(third + second) // in the middle of a rotation
		f.wantPins(want)
		replaceDisks("the secret of another cluster\n")
		f.wantPins(nil)
	})
}

func TestRecallIsSavedOnceTheDiskWorksAgain(t *testing.T) {
	fleetTest(t, 1, fleetSetup{}, func(t *testing.T, f *fleet) {
		w, img := f.members[0], smallImage(1)
		f.hub.Put(repo, "1", img)
		w.pulls("1", img)
		obstacle := filepath.Join(w.plan.dir, "store", "recalls.jsonl")
		if err := os.MkdirAll(filepath.Join(obstacle, "full"), 0o700); err != nil {
			t.Fatal(err)
		}
		w.order("POST", "/api/v1/recall", fmt.Sprintf(`{"images":["app@%s"],"because":"GHSA-1"}`, img.Top.Digest))
		time.Sleep(time.Minute)
		status := docOf[health.Status](t, w, "/api/v1/status")
		if health := w.health(); !strings.Contains(health, "cannot save the latest recalls") || status.Decisions == "" {
			t.Errorf("want a warning in the status and in /healthz: %s", health)
		}
		if err := os.RemoveAll(obstacle); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if health := w.health(); strings.Contains(health, "cannot save") {
			t.Errorf("want no warning any more: %s", health)
		}
		f.restart(false, w)
		w.isRecalled(t, digestPath(img.Top.Digest))
	})
}

// removeStored deletes the file of some content behind a server's back.
func (w *pool) removeStored(d content.Digest) {
	w.t.Helper()
	err := filepath.WalkDir(w.plan.dir, func(path string, _ os.DirEntry, err error) error {
		if err == nil && strings.Contains(path, "blobs") && strings.HasSuffix(path, d.Hex()) {
			err = os.Remove(path)
		}
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestLostPushedLayerIsReportedUntilItIsPushedAgain(t *testing.T) {
	fleetTest(t, 1, fleetSetup{}, func(t *testing.T, f *fleet) {
		const name = apps + "/app"
		w, pushed, pinned := f.members[0], smallImage(100), smallImage(0)
		w.pushImage(name, "1", pushed)
		want := f.pinSome(1)
		w.close()
		w.removeStored(pushed.Variants[0].Layers[0].Digest)
		w.removeStored(pinned.Variants[0].Layers[0].Digest)
		w.open()
		time.Sleep(defaultTiming.StateEvery + time.Minute)
		f.wantPins(want) // its registry still has it
		lost := docOf[health.Status](t, w, "/api/v1/status").Lost
		if len(lost) != 1 || lost[0].Image != name+":1" || !strings.Contains(w.health(), "lost images") {
			t.Errorf("the status reports %+v and /healthz %s, want the pushed image as lost", lost, w.health())
		}
		w.pushImage(name, "1", pushed)
		if health := w.health(); strings.Contains(health, "lost images") {
			t.Errorf("after another push, want no warning: %s", health)
		}
	})
}

// exhaustedFS has no file descriptors left while isExhausted is set.
type exhaustedFS struct {
	steadyFS
	isExhausted atomic.Bool
}

func (d *exhaustedFS) OpenFile(name string, flag int, perm os.FileMode) (cache.File, error) {
	if d.isExhausted.Load() {
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	return d.steadyFS.OpenFile(name, flag, perm)
}

func TestPushedLayerThatCannotBeOpenedIsNotCalledMissing(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		disk := new(exhaustedFS)
		w := hostingOn(t, "", server.Environment{FS: disk})
		layer := strings.Repeat("too large for the memory", 10_000)
		w.image("app", "1", layer)
		digest := content.Sum([]byte(layer))
		path := "/v2/app/blobs/" + digest.String()
		disk.isExhausted.Store(true)
		w.get(path).is(t, http.StatusServiceUnavailable)
		disk.isExhausted.Store(false)
		w.get(path).is(t, http.StatusOK)

		time.Sleep(time.Minute)
		w.removeStored(digest)
		if a := w.get(path); a.status != http.StatusNotFound || !strings.Contains(string(a.body), "its file is lost") {
			t.Errorf("%v, %s; want 404 with the loss as its reason", a, a.body)
		}
	})
}

func TestBackgroundWorkDoesNotUndoAPurge(t *testing.T) {
	fleetTest(t, 3, fleetSetup{clockOffsets: []time.Duration{3 * time.Minute}}, func(t *testing.T, f *fleet) {
		var images []*origintest.Image
		for i, pause := range []time.Duration{0, 1, 3, 6, 9, 12} {
			img, name := smallImage(i), fmt.Sprint("team/app", i)
			images = append(images, img)
			f.hub.Put(name, "1", img)
			f.members[i%3].nodeGets(name, "1")
			f.members[(i+1)%3].nodeGets(name, img.Top.Digest.String())
			time.Sleep(pause * time.Second)
			f.members[1].command("purge", `{"images":["%s:1"]}`, name)
		}
		f.settle()
		for i, img := range images {
			for _, w := range f.members {
				if w.store.Holds(img.Top.Digest) || w.store.Holds(img.Variants[0].Layers[0].Digest) {
					t.Errorf("%s has image %d again", w.cluster.Name, i)
				}
			}
		}
	})
}

func TestCompletionResumesAsSoonAsAllMembersAreBack(t *testing.T) {
	fleetTest(t, 3, fleetSetup{}, func(t *testing.T, f *fleet) {
		img := smallImage(1)
		layer := img.Variants[0].Layers[0].Digest
		f.hub.Put(repo, "1", img)
		f.members[0].nodeGets(repo, "1")
		f.settle()
		for _, w := range f.members {
			w.close()
		}
		for _, w := range f.members {
			w.removeStored(layer)
		}
		f.restart(false, f.members...)
		time.Sleep(2 * time.Minute)
		if !slices.ContainsFunc(f.members, func(w *pool) bool { return w.store.Holds(layer) }) {
			t.Error("two minutes after all members are back, the missing layer of an image in use is not fetched yet")
		}
	})
}
