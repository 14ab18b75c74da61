package cache

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// pinTrial pins two versions of an image, one after the other.
type pinTrial struct {
	*trial
	pins  [2]Pin
	acked int // number of pins that Pin has confirmed
}

func newPinTrial(t *testing.T) *pinTrial {
	w := newTestObjects(10, 40<<10, 1<<20+7)
	return &pinTrial{trial: &trial{t: t, dir: t.TempDir(), fs: &faulty{dirty: map[string][]disk.Span{}}, testObjects: w}}
}

func (r *pinTrial) work() error {
	if err := r.start(r.fs); err != nil {
		return err
	}
	defer func() { _ = r.c.Close() }()
	for i := range r.pins {
		b := randomBytes(uint64(50+i), 30<<10)
		r.testObjects.add(r.testObjects.put(b), b)
		if i > 0 {
			r.testObjects.refs = r.testObjects.refs[1:] // the new version has lost one layer and has a new one
		}
		tag := r.testObjects.image("latest")
		time.Sleep(6 * time.Minute) // it is no longer fresh
		if err := r.testObjects.pullAll(r.t.Context(), r.c); err != nil {
			return err
		}
		var err error
		if r.pins[i], err = r.testObjects.pin(r.t.Context(), r.c, tag); err != nil {
			return err
		}
		if err := r.c.Pin(r.t.Context(), r.pins[i]); err != nil {
			return err
		}
		r.acked = i + 1
		r.testObjects.refs = r.testObjects.refs[:len(r.testObjects.refs)-2]
	}
	return nil
}

// verify starts without a source and without metadata. The last confirmed pin must exist, or a later one.
func (r *pinTrial) verify() error {
	if err := os.RemoveAll(filepath.Join(r.dir, "store", "facts.db")); err != nil {
		return err
	}
	r.testObjects.set(func(s *fakeSource) { s.down = true })
	if err := r.start(disk.OS{}); err != nil {
		return err
	}
	defer func() { _ = r.c.Close() }()
	pins := r.c.Pins()
	if r.acked == 0 && len(pins) == 0 {
		return nil
	}
	if len(pins) != 1 {
		return fmt.Errorf("%d pins after %d were acknowledged", len(pins), r.acked)
	}
	if r.acked > 0 && pins[0].At.Before(r.pins[r.acked-1].At) {
		return fmt.Errorf("the pin of %v, that of %v was acknowledged", pins[0].At, r.pins[r.acked-1].At)
	}
	for _, part := range pins[0].Parts {
		b, err := r.c.Open(r.t.Context(), part.Ref, Whole)
		if err == nil {
			err = errors.Join(b.Prove(r.t.Context()), b.Close())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", part.Ref, err)
		}
		if b.Digest != part.Digest {
			return fmt.Errorf("%s: %s, want %s", part.Ref, b.Digest, part.Digest)
		}
	}
	return nil
}

// TestPinCrash stops all operations at each step, removes the data that was not synced, and starts again. No confirmed
// pin may be lost.
func TestPinCrash(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	total := 0
	synctest.Test(t, func(t *testing.T) {
		r := newPinTrial(t)
		if err := errors.Join(r.work(), r.verify()); err != nil || r.acked != 2 {
			t.Fatal(err)
		}
		total = r.fs.count()
	})
	acked := map[int]int{}
	// It starts beyond the end, because the number of operations varies.
	for n := 2 * total; n > 0; n -= max(1, testStep(total)/4) {
		synctest.Test(t, func(t *testing.T) {
			r := newPinTrial(t)
			r.fs.when(func(a operation) error {
				if a.n >= n {
					return unix.EIO
				}
				return nil
			})
			_ = r.work()
			acked[r.acked]++
			if err := r.fs.powerFailure(rand.New(rand.NewPCG(2, uint64(n)))); err != nil {
				t.Fatal(err)
			}
			if err := r.verify(); err != nil {
				t.Errorf("at %v: %v", r.fs.at(n), err)
			}
		})
	}
	if len(acked) != 3 {
		t.Errorf("crashes after %v pins: not every case was met", acked)
	}
}
