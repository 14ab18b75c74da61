package cache

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// twoWays is a source that gives the first request a failure after a second, and answers all others at once.
type twoWays struct {
	*fakeRegistry
	first func(Answer) (Answer, error)
	asked int
}

func (s *twoWays) Open(ctx context.Context, ref Ref, want Want) (Answer, error) {
	s.asked++
	a, err := s.fakeRegistry.Open(ctx, ref, want)
	if s.asked > 1 || err != nil {
		return a, err
	}
	time.Sleep(time.Second)
	return s.first(a)
}

// TestNotAskedAgain fails the first request for a manifest in a way that may not happen again. In the meantime a request of another
// member, which does not wait for it, has fetched the manifest. So the source is not asked a third time.
func TestNotAskedAgain(t *testing.T) {
	for name, x := range map[string]struct {
		spare   bool // the first request is one that can use a stale copy
		clients int  // that wait for it
		fails   func(Answer) (Answer, error)
	}{
		"wrong bytes from a member": {false, 0, func(a Answer) (Answer, error) {
			a.Via, a.Body = "another", io.NopCloser(bytes.NewReader(make([]byte, a.Size)))
			return a, nil
		}},
		"a limit for another client": {true, 1, func(a Answer) (Answer, error) { return Answer{}, &LimitedError{Of: LimitOnPulls} }},
	} {
		for _, byTag := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := &twoWays{fakeRegistry: newFakeRegistry(), first: x.fails}
					ref := s.addTag("docker.io", "library/a", "1", manifestOf(1))
					if !byTag {
						ref = ref.At(Sum(manifestOf(1)))
					}
					c := open(t, s, Options{ScrubRate: -1})
					get := func(ctx context.Context) error {
						b, err := c.Open(ctx, ref, Whole)
						if err == nil && !bytes.Equal(b.Bytes(), manifestOf(1)) {
							err = errWrong
						}
						return err
					}
					errs, first := make(chan error, 2), t.Context()
					if x.spare {
						first = content.WithSpare(first)
					}
					go func() { errs <- get(first) }()
					synctest.Wait()
					for range x.clients {
						go func() { errs <- get(t.Context()) }()
					}
					synctest.Wait()
					if err := get(Request{}.WithDirect().Context(t.Context())); err != nil {
						t.Error(err)
					}
					for range 1 + x.clients {
						if err := <-errs; err != nil && !errors.Is(err, ErrLimited) {
							t.Error(err)
						}
					}
					if s.asked != 2 {
						t.Errorf("by tag: %t: asked %d times", byTag, s.asked)
					}
				})
			})
		}
	}
}
