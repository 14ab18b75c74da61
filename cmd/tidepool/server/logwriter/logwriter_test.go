package logwriter

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// reader is a log's reader in the hands of a test.
type reader struct {
	gate chan struct{} // takes nothing while there is something in it; nil: always
	pace time.Duration // for each piece
	fail error

	mu   sync.Mutex // guards text
	text bytes.Buffer
}

func (r *reader) Write(p []byte) (int, error) {
	if r.gate != nil {
		r.gate <- struct{}{}
		defer func() { <-r.gate }()
	}
	time.Sleep(r.pace)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fail != nil {
		return 0, r.fail
	}
	return r.text.Write(p)
}

func (r *reader) lines() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Split(strings.TrimSuffix(r.text.String(), "\n"), "\n")
}

func told(n uint64) []byte { return fmt.Appendf(nil, "dropped %d\n", n) }

// Nothing is lost at the end, however slow the reader is, as long as he reads.
func TestSinkIsWrittenToItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{pace: 4 * time.Second}
		s := New(r, told)
		var want []string
		for i := range 10_000 {
			want = append(want, fmt.Sprintf("line %d", i))
			_, _ = s.Write([]byte(want[i] + "\n"))
		}
		began := time.Now()
		s.Close()
		if got := r.lines(); strings.Join(got, "\n") != strings.Join(want, "\n") || time.Since(began) < time.Minute {
			t.Errorf("%d lines after %v, the last %q", len(got), time.Since(began), got[len(got)-1])
		}
	})
}

// A reader who stands still holds nobody up; when he goes on, he learns how many lines are missing, where they are.
func TestSinkDropsAndTells(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{gate: make(chan struct{}, 1)}
		s := New(r, told)
		defer s.Close()
		r.gate <- struct{}{}
		began := time.Now()
		const all = 60_000
		for i := range all {
			_, _ = s.Write(fmt.Appendf(nil, "line %d %s\n", i, strings.Repeat(".", 90)))
		}
		if time.Since(began) > 0 {
			t.Errorf("they waited for %v", time.Since(began))
		}
		n := s.dropped.Load()
		if n == 0 || n > all-maxWaiting/200 {
			t.Errorf("%d of %d lines were dropped", n, all)
		}
		<-r.gate
		time.Sleep(time.Second)
		_, _ = s.Write([]byte("after\n"))
		time.Sleep(time.Second)
		got := r.lines()
		if len(got) != all-int(n)+2 {
			t.Errorf("%d lines and %d dropped, of %d", len(got)-2, n, all)
		}
		if end := got[len(got)-2:]; end[0] != fmt.Sprintf("dropped %d", n) || end[1] != "after" {
			t.Errorf("it ends with %q", end)
		}
	})
}

// A reader who never goes on does not keep a service from ending, and one who is gone costs its lines and no more.
func TestSinkGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{gate: make(chan struct{}, 1)}
		s := New(r, told)
		r.gate <- struct{}{}
		_, _ = s.Write([]byte("line\n"))
		began := time.Now()
		s.Close()
		if took := time.Since(began); took < sinkPatience || took > 2*sinkPatience {
			t.Errorf("gave up after %v", took)
		}
		_, _ = s.Write([]byte("too late\n"))
		<-r.gate

		gone := &reader{fail: os.ErrClosed}
		s = New(gone, told)
		_, _ = s.Write([]byte("one\ntwo\n"))
		time.Sleep(time.Second)
		if n := s.dropped.Load(); n != 2 {
			t.Errorf("%d lines were dropped, want 2", n)
		}
		gone.mu.Lock()
		gone.fail = nil
		gone.mu.Unlock()
		_, _ = s.Write([]byte("three\n"))
		s.Close()
		if got := strings.Join(gone.lines(), " "); got != "three dropped 2" {
			t.Errorf("got %q", got)
		}
	})
}

// While nothing can be written, the lines that are missing are still counted, however long it lasts.
func TestLongFailureIsReportedWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{fail: os.ErrClosed}
		s := New(r, told)
		for range 5 {
			_, _ = s.Write([]byte("lost\n"))
			time.Sleep(time.Second)
		}
		r.mu.Lock()
		r.fail = nil
		r.mu.Unlock()
		_, _ = s.Write([]byte("kept\n"))
		s.Close()
		if got := strings.Join(r.lines(), " "); got != "kept dropped 5" || s.Dropped() != 5 {
			t.Errorf("got %q, and %d dropped", got, s.Dropped())
		}
	})
}
