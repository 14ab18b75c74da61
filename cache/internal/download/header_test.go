package download

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// openWithin opens the blob as a client's request does. overdueAt has the times at which a pass has given up.
func (c *fakeCache) openWithin(t *testing.T, scope *waiting.Scope) (b *Blob, overdueAt []time.Duration, err error) {
	began := time.Now()
	err = scope.Answer(t.Context(), func(ctx context.Context) error {
		opened := c.downloads.NewBlob(content.Request{Ref: c.ref}, -1, nil)
		b = &opened
		err := b.Open(ctx, content.Whole, false)
		if errors.Is(err, waiting.ErrOverdue) {
			overdueAt = append(overdueAt, time.Since(began))
		}
		return err
	})
	return b, overdueAt, err
}

// withoutFile makes every download pass through a window.
func (c *fakeCache) withoutFile(t *testing.T) {
	c.downloads.Disk.Failed(errors.New("the disk is read-only"))
	if c.downloads.Disk.Writable() {
		t.Fatal("want a disk that cannot be written")
	}
}

func TestOverdueDownloadContinuesForTheNextAttempt(t *testing.T) {
	for name, hasFile := range map[string]bool{"with a file": true, "without a file": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, blob := newFakeCache(t, 1<<30)
				c.delay = 40 * time.Second
				close(c.rest)
				if !hasFile {
					c.withoutFile(t)
				}
				_, overdueAt, err := c.openWithin(t, &waiting.Scope{Until: time.Now().Add(25 * time.Second)})
				if len(overdueAt) != 2 || overdueAt[0] != waiting.Limit || overdueAt[1] != 25*time.Second {
					t.Fatalf("gave up at %v with %v, want 15s and 25s", overdueAt, err)
				}
				b, overdueAt, err := c.openWithin(t, new(waiting.Scope))
				if err != nil || len(overdueAt) != 1 || overdueAt[0] != 0 {
					t.Fatalf("the next attempt gave up at %v with %v, want the first pass to end at once and the second to succeed", overdueAt, err)
				}
				if got, err := read(t, b); err != nil || !bytes.Equal(got, blob) || c.requests != 1 {
					t.Errorf("got %d bytes and %v by %d requests, want the blob by one", len(got), err, c.requests)
				}
			})
		})
	}
}

func TestOverdueDownloadWithoutFileEndsIfNobodyReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFakeCache(t, 1<<30)
		c.delay = time.Hour
		c.withoutFile(t)
		if _, _, err := c.openWithin(t, &waiting.Scope{Until: time.Now().Add(time.Second)}); !errors.Is(err, waiting.ErrOverdue) {
			t.Fatalf("got %v, want to give up", err)
		}
		began := time.Now()
		c.downloads.Wait()
		if took := time.Since(began); took > IdleTimeout {
			t.Errorf("the download ended after %v, want %v at most", took, IdleTimeout)
		}
	})
}

func TestStalledBodyIsOverdueForNewReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFakeCache(t, 1<<30)
		defer close(c.rest)
		for _, step := range []struct {
			pause      time.Duration
			wantGiveUp int
		}{{0, 0}, {waiting.Limit - time.Second, 0}, {time.Second, 1}} {
			time.Sleep(step.pause)
			b, overdueAt, err := c.openWithin(t, new(waiting.Scope))
			if err != nil || len(overdueAt) != step.wantGiveUp {
				t.Fatalf("after another %v, %d passes gave up with %v, want %d and then success", step.pause, len(overdueAt), err, step.wantGiveUp)
			}
			_ = b.Close()
		}
	})
}
