package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// particular is a storage that has its own answer to some writes.
type particular struct {
	Objects
	answer func(key string, how Writing) error // nil: the write is made
	writes atomic.Int64
}

func (p *particular) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	p.writes.Add(1)
	if err := p.answer(key, how); err != nil {
		return err
	}
	return p.Objects.Put(ctx, key, body, size, how)
}

func when(is bool, err error) error {
	if is {
		return err
	}
	return nil
}

// TestTagsMoveWhateverConditionsStorageHas pushes a tag twice and deletes it.
func TestTagsMoveWhateverConditionsStorageHas(t *testing.T) {
	for name, x := range map[string]struct {
		answer  func(string, Writing) error
		ignores bool
	}{
		"only with quotes":    {func(_ string, how Writing) error { return when(how.Over != "" && how.Unquoted, errChanged) }, false},
		"only without quotes": {func(_ string, how Writing) error { return when(how.Over != "" && !how.Unquoted, errChanged) }, false},
		"no ETag matches":     {func(_ string, how Writing) error { return when(how.Over != "", errChanged) }, true},
		"not implemented":     {func(_ string, how Writing) error { return when(how.Over != "" || how.New, ErrRefused) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			b := open(t, &particular{Objects: newFake(), answer: x.answer})
			mustPush(t, b, "latest", "first")
			mustPush(t, b, "latest", "second")
			if err := b.Delete(t.Context(), tagged("latest"), new(uploads)); err != nil || b.State().IgnoresConditions != x.ignores {
				t.Errorf("%v, and the state is %+v", err, b.State())
			}
		})
	}
}

// TestStorageChangesItsConditions upgrades a storage under a running server.
func TestStorageChangesItsConditions(t *testing.T) {
	var upgraded atomic.Bool
	b := open(t, &particular{Objects: newFake(), answer: func(_ string, how Writing) error {
		return when(how.Over != "" && how.Unquoted == upgraded.Load(), errChanged)
	}})
	mustPush(t, b, "latest", "first")
	upgraded.Store(true)
	mustPush(t, b, "latest", "second")
}

func TestPushEndsIfTagCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := &particular{Objects: newFake(), answer: func(key string, _ Writing) error { return when(key == "test/"+inApp+"tags/1", errChanged) }}
		_, err := pushImage(t.Context(), open(t, storage), new(uploads), tagged("1"), "x")
		if !errors.Is(err, content.ErrUnavailable) || storage.writes.Load() > 100 {
			t.Errorf("after %d writes: %v", storage.writes.Load(), err)
		}
	})
}

func pushOver(ctx context.Context, b *Bucket, over content.Digest, text string) (content.Digest, error) {
	data := fmt.Appendf(nil, `{"schemaVersion":2,"manifests":[],"annotations":{"text":%q}}`, text)
	return content.Sum(data), pushManifest(ctx, b, new(uploads), hosted.Push{Ref: tagged("1"), Data: data, Over: &over})
}

// TestConditionalPushesFollowEachOther has servers replace what they have read, while answers are lost. Of the pushes over one image, one
// at most is acknowledged, and none that was refused may ever be read.
func TestConditionalPushesFollowEachOther(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			storage := seededFake(seed)
			storage.set(faults{slow: 20 * time.Millisecond, lost: 0.1})
			var clients sync.WaitGroup
			var replaced, refused, read sync.Map
			for server := range 3 {
				b := open(t, storage)
				clients.Go(func() {
					for i := range 10 {
						now, _ := b.Resolve(t.Context(), tagged("1"), content.Whole) // zero if there is none
						read.Store(now.Digest, true)
						d, err := pushOver(t.Context(), b, now.Digest, fmt.Sprint(server, i))
						if errors.Is(err, content.ErrChanged) {
							refused.Store(d, true)
						} else if err == nil {
							if _, twice := replaced.Swap(now.Digest, true); twice {
								t.Errorf("two pushes have replaced %s", now.Digest)
							}
						}
					}
				})
			}
			clients.Wait()
			for d := range refused.Range {
				if _, was := read.Load(d); was {
					t.Errorf("the tag stood for %s, which was refused", d)
				}
			}
			if _, some := replaced.Load(content.Digest{}); !some && len(storage.keys(inApp+"manifests/")) == 0 {
				t.Error("nothing was pushed")
			}
		})
	}
}

func TestConditionalPushNeedsConditions(t *testing.T) {
	storage := newFake()
	storage.set(faults{ignores: true})
	if _, err := pushOver(t.Context(), open(t, storage), content.Digest{}, "x"); !errors.Is(err, content.ErrUnsupported) {
		t.Errorf("a condition that cannot be kept: %v", err)
	}
}

// TestImageOfAnotherStore moves an image to a bucket that has its tag. Whichever does not get the tag stays under its digest.
func TestImageOfAnotherStore(t *testing.T) {
	for _, x := range []struct {
		immutable bool
		since     time.Duration // the bucket's image was pushed
		getsTag   bool
	}{{false, time.Hour, true}, {false, -time.Hour, false}, {true, time.Hour, false}, {true, -time.Hour, true}} {
		b := open(t, newFake())
		first := mustPush(t, b, "two", "layer")
		data := []byte(`{"schemaVersion":2,"manifests":[]}`)
		err := pushManifest(t.Context(), b, &uploads{rule: hosted.PushRule{Immutable: x.immutable}},
			hosted.Push{Ref: tagged("two"), Data: data, At: time.Now().Add(x.since)})
		now, _ := b.Resolve(t.Context(), tagged("two"), content.Whole)
		if !errors.Is(err, when(!x.getsTag, hosted.ErrRemoved)) || (now.Digest != first) != x.getsTag {
			t.Errorf("%+v: %v, and the tag stands for %s", x, err, now.Digest)
		}
		for _, d := range []content.Digest{first, content.Sum(data)} {
			if _, err := b.Resolve(t.Context(), app.At(d), content.Whole); err != nil {
				t.Errorf("%+v: %v", x, err)
			}
		}
	}
}
