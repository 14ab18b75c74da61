package cache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// longestStall is how long a pull may wait for a disk that has just begun to hang.
const longestStall = 12 * time.Second

// freezer is a file system whose writes, and perhaps reads, hang from some write on.
type freezer struct {
	faulty
	writesLeft atomic.Int64
	hasReads   atomic.Bool
	thawed     chan struct{}
}

func newFreezer(writesLeft int64) *freezer {
	f := &freezer{thawed: make(chan struct{})}
	f.writesLeft.Store(writesLeft)
	f.delay = func(op operation) time.Duration {
		if op.writes() && f.writesLeft.Add(-1) < 0 || f.hasReads.Load() {
			<-f.thawed
		}
		return 0
	}
	return f
}

func pullWithin(t *testing.T, limit time.Duration, c *Cache, objects *testObjects) {
	t.Helper()
	began := time.Now()
	if err := objects.pullAll(t.Context(), c); err != nil || time.Since(began) > limit {
		t.Errorf("the pulls took %v and ended with %v, want success within %v", time.Since(began), err, limit)
	}
}

// wantStored checks that a second pull needs no registry.
func wantStored(t *testing.T, c *Cache, objects *testObjects) {
	t.Helper()
	pullWithin(t, time.Hour, c, objects)
	time.Sleep(settleTime)
	for _, ref := range objects.refs {
		if ref.Tag == "" && !c.disk.Holds(ref.Digest) {
			t.Errorf("%s is not on the disk, want it stored", ref)
		}
	}
}

func TestPullsSurviveADiskThatFreezesAtAnyWrite(t *testing.T) {
	raceOnlyInShort(t)
	testenv.Extended(t)
	for write, hasFrozen := int64(0), true; hasFrozen && !t.Failed(); write++ {
		synctest.Test(t, func(t *testing.T) {
			objects := newTestObjects(10, 100<<10, 1<<20+7)
			objects.image("latest")
			files := newFreezer(1 << 30)
			c := mustOpen(t, objects, Options{Dir: t.TempDir(), FS: files})
			synctest.Wait()
			files.writesLeft.Store(write)
			pullWithin(t, longestStall, c, objects)
			hasFrozen = files.writesLeft.Load() < 0
			time.Sleep(time.Minute)
			pullWithin(t, time.Second, c, objects)
			if err := c.Health(); hasFrozen && !strings.Contains(fmt.Sprint(err), "hung") {
				t.Errorf("frozen at write %d: health is %v, want a hung disk", write, err)
			}
			close(files.thawed)
			time.Sleep(settleTime)
			if err := c.Health(); err != nil {
				t.Errorf("frozen at write %d: health is %v after the thaw, want no error", write, err)
			}
			wantStored(t, c, objects)
			mustClose(t, c)
		})
	}
}

func TestStoredContentIsNotFetchedAgainFromAHungDisk(t *testing.T) {
	for _, hasReads := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			held := newTestObjects(100<<10, 1<<20)
			later := newTestObjects(101 << 10)
			held.put(later.data[later.refs[0]])
			core, logs := observer.New(zap.WarnLevel)
			files := newFreezer(1 << 30)
			c := mustOpen(t, held, Options{Dir: t.TempDir(), FS: files, Log: zap.New(core)})
			wantStored(t, c, held)
			files.writesLeft.Store(0)
			files.hasReads.Store(hasReads)
			if !hasReads { // A disk that hangs completely is noticed without any client.
				pullWithin(t, longestStall, c, later)
			}
			time.Sleep(30 * time.Second)
			if err := c.Health(); !strings.Contains(fmt.Sprint(err), "hung") || c.Stats().DiskFailedSince.IsZero() {
				t.Errorf("reads hang: %t: health is %v since %v, want a hung disk and a time", hasReads, err, c.Stats().DiskFailedSince)
			}
			limit := time.Second
			if hasReads {
				limit = time.Minute
			} else if logs.FilterMessageSnippet("without being stored").Len() != 1 {
				t.Errorf("the log has %v, want one warning", logs.All())
			}
			time.AfterFunc(time.Minute, func() { close(files.thawed) })
			pullWithin(t, limit, c, held)
			for _, ref := range held.refs {
				if got, want := held.sentBytes(ref.Digest), int64(len(held.data[ref])); got != want {
					t.Errorf("reads hang: %t: the registry sent %d bytes of %s, want %d", hasReads, got, ref, want)
				}
			}
			<-files.thawed
			time.Sleep(settleTime)
			mustClose(t, c)
		})
	}
}

func TestLayerIsCachedAfterThePauseThatItsClientSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := newTestObjects(1 << 20)
		files := newFreezer(1 << 30)
		c := mustOpen(t, objects, Options{Dir: t.TempDir(), FS: files})
		synctest.Wait()
		files.writesLeft.Store(0)
		pullWithin(t, longestStall, c, objects)
		close(files.thawed)
		time.Sleep(settleTime)
		if !c.disk.Holds(objects.refs[0].Digest) {
			t.Error("the layer is not on the disk, want it stored without another pull")
		}
		mustClose(t, c)
	})
}

func TestSlowDiskStillCaches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		objects := newTestObjects(10, 100<<10, 2<<20, 3<<20, 1<<20, 1<<20+1, 1<<20+2)
		objects.image("latest")
		files := &faulty{delay: func(op operation) time.Duration {
			switch {
			case strings.Contains(op.verb, "sync"):
				return time.Minute
			case op.writes():
				return 3 * time.Second
			}
			return 0
		}}
		c := mustOpen(t, objects, Options{Dir: t.TempDir(), FS: files})
		wantStored(t, c, objects)
		mustClose(t, c)
		time.Sleep(settleTime)
	})
}

func TestTruncatedPushIsLostUntilItIsPushedAgain(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Minute} { // before and after the scan
		synctest.Test(t, func(t *testing.T) {
			r := &pushTrial{t: t, dir: t.TempDir(), acked: map[Ref]Digest{}}
			tag := Ref{Registry: ownRegistry, Repo: "app", Kind: KindManifest, Tag: "latest"}
			layer := tag.Blob(Sum(randomBytes(0, 300<<10)))
			if err := errors.Join(r.start(disk.OS{}), r.push(tag, 0)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			mustClose(t, r.c)
			if err := os.Truncate(r.c.disk.Path(disk.Key{Digest: layer.Digest}), 200<<10); err != nil {
				t.Fatal(err)
			}
			slowScan := &faulty{delay: func(op operation) time.Duration {
				if op.verb == "readdir" && filepath.Base(filepath.Dir(op.name)) == "blobs" {
					return time.Second
				}
				return 0
			}}
			if err := r.start(slowScan); err != nil {
				t.Fatal(err)
			}
			time.Sleep(wait)
			if wait > 0 && r.c.disk.Holds(layer.Digest) {
				t.Error("the scan has kept the layer, want it to be missing without any request")
			}
			if found, err := r.c.Stat(t.Context(), layer); !errors.Is(err, ErrNotFound) {
				t.Errorf("after %v, the layer has %d bytes and the error is %v, want it to be missing", wait, found.Size, err)
			}
			if err := r.push(tag, 0); err != nil {
				t.Errorf("the second push: %v, want it to repair the image", err)
			}
			mustClose(t, r.c)
			if err := r.verify(); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestHostedRegistryStillKnowsWhatItLacksDuringAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &pushTrial{t: t, dir: t.TempDir()}
		files := newFreezer(1 << 30)
		if err := r.start(files); err != nil {
			t.Fatal(err)
		}
		files.writesLeft.Store(0)
		time.Sleep(time.Minute)
		_, err := r.c.Stat(t.Context(), Ref{Registry: ownRegistry, Repo: "app", Kind: KindManifest, Tag: "latest"})
		if r.c.Health() == nil || !errors.Is(err, ErrNotFound) {
			t.Errorf("health is %v and the error %v, want a stall and ErrNotFound, after which a virtual upstream continues", r.c.Health(), err)
		}
		close(files.thawed)
		time.Sleep(settleTime)
		mustClose(t, r.c)
	})
}
