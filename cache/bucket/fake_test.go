package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// fake is an object storage in memory. Its faults can be changed at any time.
type fake struct {
	mu         sync.Mutex
	objects    map[string]fakeObject
	unfinished []string // the keys of old uploads in parts
	version    int
	faults
	random *rand.Rand // guarded by mu
}

type fakeObject struct {
	data  []byte
	etag  string
	since time.Time
}

// faults say how often something fails, from 0 to 1.
type faults struct {
	slow    time.Duration // the longest time of a request
	busy    float64       // answered 503 SlowDown, and nothing was done
	lost    float64       // done, but the answer does not arrive
	cut     float64       // a body ends early
	ignores bool          // conditions have no effect
	down    bool
}

func newFake() *fake { return seededFake(0) }

func seededFake(seed uint64) *fake {
	return &fake{objects: map[string]fakeObject{}, random: rand.New(rand.NewPCG(seed, 0))}
}

// chance returns a random number below 1.
func (f *fake) chance() float64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.random.Float64()
}

// pause takes a part of the time of a request.
func (f *fake) pause(longest time.Duration) {
	if longest > 0 {
		time.Sleep(time.Duration(f.chance() * float64(longest)))
	}
}

func (f *fake) set(now faults) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = now
}

var errDown = fmt.Errorf("connection refused: %w", content.ErrUnavailable)

// do does something with the objects, or fails.
func (f *fake) do(ctx context.Context, what func() error) error {
	f.mu.Lock()
	now := f.faults
	f.mu.Unlock()
	f.pause(now.slow)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case now.down:
		return errDown
	case f.chance() < now.busy:
		return ErrSlowDown
	}
	f.mu.Lock()
	err := what()
	f.mu.Unlock()
	f.pause(now.slow)
	if f.chance() < now.lost {
		return errDown
	}
	return err
}

func (f *fake) find(key string, o *Object) error {
	x, ok := f.objects[key]
	if !ok {
		return fmt.Errorf("%s: %w", key, content.ErrNotFound)
	}
	*o = Object{Key: key, ETag: x.etag, Size: int64(len(x.data)), Since: x.since}
	return nil
}

func (f *fake) Get(ctx context.Context, key string, off, n int64) (o Object, err error) {
	err = f.do(ctx, func() error {
		if err := f.find(key, &o); err != nil {
			return err
		}
		data := f.objects[key].data[off:]
		if n >= 0 {
			data = data[:min(n, int64(len(data)))]
		}
		var body io.Reader = bytes.NewReader(data)
		if len(data) > 0 && f.random.Float64() < f.cut {
			body = io.MultiReader(bytes.NewReader(data[:f.random.IntN(len(data))]), broken{})
		}
		o.Body = io.NopCloser(whileValid{ctx, body})
		return nil
	})
	return o, err
}

// whileValid is a body that ends with its request.
type whileValid struct {
	context.Context
	io.Reader
}

func (w whileValid) Read(p []byte) (int, error) {
	if err := w.Err(); err != nil {
		return 0, err
	}
	return w.Reader.Read(p)
}

// broken is a connection that was cut.
type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

func (f *fake) Stat(ctx context.Context, key string) (o Object, err error) {
	err = f.do(ctx, func() error { return f.find(key, &o) })
	return o, err
}

func (f *fake) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	data := make([]byte, size)
	if _, err := body.ReadAt(data, 0); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return f.do(ctx, func() error {
		now, exists := f.objects[key]
		if !f.ignores && (how.New && exists || how.Over != "" && how.Over != now.etag) {
			return errChanged
		}
		if !how.SHA256.IsZero() && !how.SHA256.Names(data) {
			return ErrRefused
		}
		f.version++
		f.objects[key] = fakeObject{data, fmt.Sprint(f.version), time.Now()}
		return nil
	})
}

func (f *fake) Delete(ctx context.Context, key string) error {
	return f.do(ctx, func() error { delete(f.objects, key); return nil })
}

func (f *fake) List(ctx context.Context, prefix, after string, n int) (list []Object, more bool, err error) {
	err = f.do(ctx, func() error {
		var keys []string
		for key := range f.objects {
			if strings.HasPrefix(key, prefix) && key > after {
				keys = append(keys, key)
			}
		}
		slices.Sort(keys)
		for _, key := range keys {
			if more = len(list) == n; more {
				return nil
			}
			var o Object
			_ = f.find(key, &o) // it exists
			list = append(list, o)
		}
		return nil
	})
	return list, more, err
}

func (*fake) Sign(context.Context, string, time.Duration) (string, error) { return "", errNotDirect }

func (f *fake) DropUnfinished(ctx context.Context, prefix string, _ time.Time) error {
	return f.do(ctx, func() error {
		f.unfinished = slices.DeleteFunc(f.unfinished, func(key string) bool { return strings.HasPrefix(key, prefix) })
		return nil
	})
}
