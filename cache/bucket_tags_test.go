package cache

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// lateBucket is a bucket, and its source. It reads and writes at once, but an answer may arrive late.
type lateBucket struct {
	idleBucket
	*fakeSource
	delays chan time.Duration // of the next answers
}

func (b lateBucket) delay() {
	select {
	case d := <-b.delays:
		time.Sleep(d)
	default:
	}
}

func (b lateBucket) Resolve(ctx context.Context, ref Ref, want Want) (Answer, error) {
	defer b.delay()
	return b.fakeSource.Resolve(ctx, ref, want)
}

func (b lateBucket) Open(ctx context.Context, ref Ref, want Want) (Answer, error) {
	defer b.delay()
	return b.fakeSource.Open(ctx, ref, want)
}

func (b lateBucket) Push(_ context.Context, p Push, _ *manifest.Document, _ hosted.Local) error {
	defer b.delay()
	b.tag(p.Ref.Tag, p.Data)
	return nil
}

func (b lateBucket) Delete(_ context.Context, ref Ref, _ hosted.Local) error {
	b.set(func(s *fakeSource) { delete(s.tags, ref.Tag) })
	return nil
}

// TestLateAnswerOfBucket changes a tag while an earlier request for it waits for its answer.
func TestLateAnswerOfBucket(t *testing.T) {
	index := func(n int) []byte {
		return fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":%q,"manifests":[],"annotations":{"n":"%d"}}`, content.TypeIndex, n)
	}
	for _, steps := range [][2]string{{"pull", "push"}, {"push", "push"}, {"pull", "delete"}, {"push", "delete"}} {
		synctest.Test(t, func(t *testing.T) {
			b := lateBucket{fakeSource: newFakeSource(), delays: make(chan time.Duration, 1)}
			tag := b.tag("1", index(0))
			c, err := New(t.Context(), b, Options{Dir: t.TempDir(), Bucket: b, InBucket: func(string) bool { return true },
				Aging: func(Ref) Aging { return Aging{Fresh: time.Hour} }})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			do := func(step string, n int) (err error) {
				switch step {
				case "pull":
					_, err = c.Stat(t.Context(), tag)
				case "push":
					_, err = c.pushToBucket(t.Context(), Push{Ref: tag, Data: index(n)})
				case "delete":
					err = c.deleteInBucket(t.Context(), tag)
				}
				return err
			}
			b.delays <- time.Second
			var earlier sync.WaitGroup
			earlier.Go(func() { _ = do(steps[0], 1) })
			synctest.Wait()
			if err := do(steps[1], 2); err != nil {
				t.Error(err)
			}
			earlier.Wait()
			found, err := c.Stat(t.Context(), tag)
			if steps[1] == "push" && found.Digest != content.Sum(index(2)) || steps[1] == "delete" && !errors.Is(err, ErrNotFound) {
				t.Errorf("%v: the tag gives %s, %v", steps, found.Digest, err)
			}
			if n := c.tags.Watched(); n > 0 {
				t.Errorf("%v: %d tags are still watched", steps, n)
			}
		})
	}
}
