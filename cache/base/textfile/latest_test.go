package textfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestEveryChangeShowsAtTheNextRead(t *testing.T) {
	name := filepath.Join(t.TempDir(), "secret")
	old := time.Now().Add(-time.Hour)
	write := func(text string) func() error { return func() error { return os.WriteFile(name, []byte(text), 0o600) } }
	for i, step := range []struct {
		change func() error
		want   string
		err    error
	}{
		{func() error { return nil }, "", fs.ErrNotExist},
		{write("one"), "one", nil},
		{write("two"), "two", nil}, // The size is the same, and so is probably the time.
		{func() error { return os.Chtimes(name, old, old) }, "two", nil},
		{func() error { return nil }, "two", nil},
		{write("six"), "six", nil},
		{write(""), "", nil},
		{func() error { return os.Remove(name) }, "", fs.ErrNotExist},
	} {
		if err := step.change(); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadSecret(name); string(got) != step.want || !errors.Is(err, step.err) {
			t.Errorf("step %d: got %q and %v, want %q and %v", i, got, err, step.want, step.err)
		}
	}
}

// volume is a file whose reads hang while it is frozen, and stay stuck until the test ends.
type volume struct {
	followedFile
	content  atomic.Value
	isFrozen atomic.Bool
	stuck    atomic.Int64
}

func newVolume(t *testing.T, content string) *volume {
	v := new(volume)
	v.content.Store(content)
	v.read = func(fileKey, *version) *version {
		if v.isFrozen.Load() {
			v.stuck.Add(1)
			<-t.Context().Done()
		}
		return &version{content: []byte(v.content.Load().(string))}
	}
	return v
}

func (v *volume) want(t *testing.T, content string, wait time.Duration) {
	t.Helper()
	began := time.Now()
	if got := v.latest(); string(got.content) != content || time.Since(began) != wait {
		t.Errorf("got %q (%v) after %v, want %q after %v", got.content, got.err, time.Since(began), content, wait)
	}
}

func TestFileThatHangsKeepsItsLastContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, "old")
		v.want(t, "old", 0)
		v.isFrozen.Store(true)
		v.content.Store("new")
		var users sync.WaitGroup
		for range 1000 {
			users.Go(func() {
				began := time.Now()
				if got := v.latest(); string(got.content) != "old" || time.Since(began) > time.Second+time.Millisecond {
					t.Errorf("got %q after %v, want the last content within a second", got.content, time.Since(began))
				}
			})
		}
		users.Wait()
		synctest.Wait()
		if !v.isHanging.Load() || v.stuck.Load() > maxWaiters+1 {
			t.Errorf("hanging: %v, with %d stuck reads; want it reported, with a bounded number", v.isHanging.Load(), v.stuck.Load())
		}
		for range 7 * 24 * 60 {
			time.Sleep(time.Minute)
			v.want(t, "old", 0)
		}
		if n := v.stuck.Load(); n > maxWaiters+30 {
			t.Errorf("%d reads are stuck after a week, want at most 30 more", n)
		}
	})
}

func TestReplacedVolumeIsNoticedAlthoughTheOldReadStaysStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, "old")
		v.want(t, "old", 0)
		v.isFrozen.Store(true)
		v.want(t, "old", time.Second)
		synctest.Wait()
		v.isFrozen.Store(false)
		v.content.Store("new")
		synctest.Sleep(minRetryInterval)
		if v.isHanging.Load() {
			t.Error("the file is still reported, want the retry to have cleared that")
		}
		v.want(t, "new", 0)
	})
}

func TestFileThatHangsFromTheStartIsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newVolume(t, "secret")
		v.isFrozen.Store(true)
		v.want(t, "", firstReadTimeout)
		v.want(t, "", 0)
		if err := v.latest().err; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestOneFileMayBeReadInSeveralBubbles(t *testing.T) {
	name := filepath.Join(t.TempDir(), "missing")
	for range 8 {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				for range 500 {
					if _, err := ReadSecret(name); !errors.Is(err, fs.ErrNotExist) {
						t.Fatalf("got %v, want a missing file", err)
					}
				}
			})
		})
	}
}
