package cache

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// settleTime is the virtual time after which all delayed work of the store is done.
const settleTime = idleTimeout + 2*disk.CheckInterval

// testObjects has the objects that a test pulls.
type testObjects struct {
	*fakeSource
	refs []Ref
	data map[Ref][]byte
}

// staticContent is content that many tests use.
var staticContent = sync.OnceValue(func() []byte { return randomBytes(100, 8<<20) })

func newTestObjects(sizes ...int) *testObjects {
	w := &testObjects{fakeSource: newFakeSource(), data: map[Ref][]byte{}}
	for i, n := range sizes {
		b := staticContent()[i : i+n]
		w.add(w.put(b), b)
	}
	return w
}

func (w *testObjects) add(ref Ref, b []byte) {
	w.refs = append(w.refs, ref)
	w.data[ref] = b
}

// image adds an image with all blobs so far, by tag and by digest.
func (w *testObjects) image(tag string) Ref {
	var layers []Ref
	for _, r := range w.refs {
		if r.Kind == KindBlob {
			layers = append(layers, r)
		}
	}
	b := imageOf(tag, layers...)
	ref := w.tag(tag, b)
	w.add(ref, b)
	w.add(ref.At(Sum(b)), b)
	return ref
}

// imageOf returns the manifest of an image.
func imageOf(name string, layers ...Ref) []byte {
	var list []string
	for _, l := range layers {
		list = append(list, fmt.Sprintf(`{"digest":%q,"size":1}`, l.Digest))
	}
	return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"layers":[%s],"annotations":{"name":%q}}`,
		content.TypeImage, strings.Join(list, ","), name)
}

// pullAll pulls each object once.
func (w *testObjects) pullAll(ctx context.Context, c *Cache) error {
	for _, ref := range w.refs {
		if err := read(ctx, c, ref, 0, -1, w.data[ref]); err != nil {
			return fmt.Errorf("%s: %w", ref, err)
		}
	}
	return nil
}

// trial is one run of the workload on a file system with faults.
type trial struct {
	t           *testing.T
	dir         string
	fs          *faulty
	testObjects *testObjects
	c           *Cache
}

const trialBudget = 6 << 20

func newTrial(t *testing.T) *trial {
	w := newTestObjects(10, 40<<10, 200<<10, 1<<20+7, 1<<20+9)
	w.image("latest")
	return &trial{t: t, dir: t.TempDir(), fs: &faulty{dirty: map[string][]disk.Span{}}, testObjects: w}
}

// start opens the cache. The first try may fail because of the fault.
func (r *trial) start(filesystem disk.FS) error {
	var failed error
	for range 2 {
		c, err := New(r.t.Context(), r.testObjects, Options{Dir: r.dir, Disk: trialBudget, FS: filesystem})
		if err == nil {
			r.c = c
			return nil
		}
		failed = err
	}
	return failed
}

// work pulls objects, causes evictions, interrupts a download and restarts. Then the disk works again, and everything
// must recover.
func (r *trial) work() error {
	ctx := r.t.Context()
	if err := r.start(r.fs); err != nil {
		return err
	}
	defer func() { _ = r.c.Close() }()
	if err := r.testObjects.pullAll(ctx, r.c); err != nil {
		return fmt.Errorf("cold: %w", err)
	}
	time.Sleep(time.Second)
	if err := r.testObjects.pullAll(ctx, r.c); err != nil {
		return fmt.Errorf("warm: %w", err)
	}
	big := staticContent()[1<<20 : 5<<20] // leaves no space for most of the other objects
	ref := r.testObjects.put(big)
	if err := read(ctx, r.c, ref, 1<<20, 300<<10, big); err != nil {
		return fmt.Errorf("range: %w", err)
	}
	if err := r.c.Close(); err != nil {
		return fmt.Errorf("close: %w", err)
	}
	if err := r.start(r.fs); err != nil {
		return err
	}
	if err := read(ctx, r.c, ref, 0, -1, big); err != nil {
		return fmt.Errorf("large: %w", err)
	}
	if err := r.testObjects.pullAll(ctx, r.c); err != nil {
		return fmt.Errorf("after the large one: %w", err)
	}
	r.fs.when(nil)
	time.Sleep(settleTime)
	return errors.Join(r.c.Health(), audit(r.c.disk), r.c.Close())
}

// verify starts with the remaining files on a working disk. Everything must be correct.
func (r *trial) verify() error {
	if err := r.start(disk.OS{}); err != nil {
		return err
	}
	defer func() { _ = r.c.Close() }()
	for range 2 {
		if err := r.testObjects.pullAll(r.t.Context(), r.c); err != nil {
			return err
		}
		time.Sleep(settleTime)
	}
	return errors.Join(r.c.Health(), audit(r.c.disk))
}

// faults are the errors that an operation can return.
var faults = map[string]error{
	"ENOSPC": unix.ENOSPC, "EIO": unix.EIO, "EROFS": unix.EROFS, "EMFILE": unix.EMFILE, "short": errShort,
}

// canFailWith reports whether an operation can fail with this error.
func canFailWith(a operation, err error) bool {
	switch err {
	case unix.EMFILE:
		return a.verb == "open" || a.verb == "create"
	case errShort:
		return a.verb == "write"
	case unix.EIO: // unfinished downloads that one start does not find are found by the next
		return a.verb != "readdir" || !strings.Contains(a.name, "/partial/")
	default:
		return a.writes()
	}
}

// TestFaultOnce makes each operation of a workload fail once, with each possible error.
func TestFaultOnce(t *testing.T) {
	testenv.Slow(t)
	each(t, func(t *testing.T, name string, fault error, n int) {
		r := newTrial(t)
		r.fs.when(func(a operation) error {
			if a.n == n && canFailWith(a, fault) {
				return fault
			}
			return nil
		})
		err := r.work()
		if err != nil && strings.Contains(err.Error(), pinsUnread) {
			err = nil
		}
		if err != nil && strings.Contains(r.fs.at(n), " read ") && strings.Contains(err.Error(), "the rest cannot be verified") {
			err = r.c.Close() // the file failed in the middle of a response, so the client has to ask again
		}
		if err := errors.Join(err, r.verify()); err != nil {
			t.Errorf("%s at %v: %v", name, r.fs.at(n), err)
		}
	})
}

// pinsUnread is the health error if a start could not read the pins. Nothing is evicted until the next start.
const pinsUnread = "the pins cannot be read"

// acceptedErrors are the accepted errors if all operations fail for some time. Without a data directory there is no
// start. A reader is interrupted if its first bytes can neither be hashed nor read again, because the blob could not be
// verified. Pins are read only at the start.
var acceptedErrors = []string{"data directory", "cannot be verified", pinsUnread}

// TestFaultForAWhile makes all operations fail from the nth one on. After some time they work again.
func TestFaultForAWhile(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	each(t, func(t *testing.T, name string, fault error, n int) {
		r := newTrial(t)
		r.fs.when(func(a operation) error {
			if a.n < n || !canFailWith(a, fault) {
				return nil
			}
			return fault
		})
		err := r.work()
		if err != nil && !slices.ContainsFunc(acceptedErrors, func(s string) bool { return strings.Contains(err.Error(), s) }) {
			t.Errorf("%s from %v on: %v", name, r.fs.at(n), err)
		}
		if err := r.verify(); err != nil {
			t.Errorf("after %s from %v on: %v", name, r.fs.at(n), err)
		}
	})
}

// TestCrash stops all operations at each step of a workload. It removes the data that was not synced, and starts again.
func TestCrash(t *testing.T) {
	raceOnlyInShort(t)
	total := operations(t)
	for n := 1; n <= total; n += testStep(total) {
		synctest.Test(t, func(t *testing.T) {
			r := newTrial(t)
			r.fs.when(func(a operation) error {
				if a.n >= n {
					return unix.EIO
				}
				return nil
			})
			_ = r.work()
			if err := r.fs.powerFailure(rand.New(rand.NewPCG(1, uint64(n)))); err != nil {
				t.Fatal(err)
			}
			if err := r.verify(); err != nil {
				t.Errorf("at %v: %v", r.fs.at(n), err)
			}
		})
	}
}

// operations returns the number of operations in a workload without faults.
func operations(t *testing.T) (n int) {
	synctest.Test(t, func(t *testing.T) {
		r := newTrial(t)
		if err := errors.Join(r.work(), r.verify()); err != nil {
			t.Fatal(err)
		}
		n = r.fs.count()
	})
	return n
}

// triedOperations is how many operations of a workload are tested with each fault. Each takes about 50 ms.
var triedOperations = flag.Int("faults", map[bool]int{true: 10, false: 6}[longTests], "operations to try with each fault; 0: all")

// testStep returns the distance between the tested operations.
func testStep(total int) int {
	if *triedOperations <= 0 {
		return 1
	}
	return max(1, total / *triedOperations)
}

// each runs do for each fault and each tested operation.
func each(t *testing.T, do func(t *testing.T, name string, fault error, n int)) {
	total := operations(t)
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			testenv.ExtendedUnless(t, name == "EIO")
			for n := 1; n <= total; n += testStep(total) {
				synctest.Test(t, func(t *testing.T) { do(t, name, fault, n) })
			}
		})
	}
}
