package bucket

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
)

// person pushes, moves and deletes tags of its own. Its images share layers with those of others. It knows what must be in the bucket.
type person struct {
	t       *testing.T
	name    string
	storage *fake
	random  *rand.Rand
	b       *Bucket
	local   *uploads
	tags    map[string]content.Digest // zero: deleted
	digests map[content.Digest]string // what was pushed: "alone", or "gone" once it was deleted by its digest
}

// connection is the way of one server to the storage. Whoever cuts it sees what a killed server leaves.
type connection struct {
	Objects
	cut atomic.Bool
}

func (c *connection) Put(ctx context.Context, key string, body io.ReaderAt, size int64, how Writing) error {
	if c.cut.Load() {
		return errDown
	}
	return c.Objects.Put(ctx, key, body, size, how)
}

func (c *connection) Delete(ctx context.Context, key string) error {
	if c.cut.Load() {
		return errDown
	}
	return c.Objects.Delete(ctx, key)
}

const layers = 12

func layer(i int) []byte { return fmt.Appendf(nil, "layer %d", i) }

// restart replaces the person's server by one with an empty disk.
func (p *person) restart() {
	if p.b != nil {
		p.b.Objects.(*connection).cut.Store(true)
		p.b.Close()
	}
	p.b, p.local = New(Options{Objects: &connection{Objects: p.storage}, Prefix: "test/"}), new(uploads)
}

// image returns a manifest of the person with some shared layers and one of its own.
func (p *person) image() (data []byte, parts [][]byte) {
	type descriptor struct {
		MediaType string         `json:"mediaType"`
		Digest    content.Digest `json:"digest"`
		Size      int            `json:"size"`
	}
	all := []descriptor{}
	for range 1 + p.random.IntN(3) {
		parts = append(parts, layer(p.random.IntN(layers)))
	}
	number := p.random.IntN(5)
	parts = append(parts, fmt.Appendf(nil, "%s %d %s", p.name, number, parts)) // no later image hides the leak of this one
	for _, l := range parts {
		all = append(all, descriptor{"application/vnd.oci.image.layer.v1.tar", content.Sum(l), len(l)})
	}
	data, err := json.Marshal(map[string]any{"schemaVersion": 2, "config": all[0], "layers": all,
		"annotations": map[string]string{"of": p.name, "number": fmt.Sprint(number)}})
	if err != nil {
		p.t.Fatal(err)
	}
	return data, parts
}

// push does what clients do: it sends only the layers that the server does not find, and begins again after an error.
func (p *person) push(tag string) content.Digest {
	data, parts := p.image()
	d := content.Sum(data)
	to := app.At(d)
	push := hosted.Push{Ref: to, Data: data}
	if tag != "" {
		push.Tags = []string{tag}
	}
	for range 20 {
		ctx, cancel := context.WithCancel(p.t.Context())
		if p.random.IntN(10) == 0 { // the server is killed
			time.AfterFunc(time.Duration(p.random.IntN(1000))*time.Millisecond, cancel)
		}
		for _, l := range parts {
			blob := app.Blob(content.Sum(l))
			if _, err := p.b.Resolve(ctx, blob, content.Whole); err == nil {
				p.b.Keep(blob, p.local)
				continue
			}
			p.local.add(blob, l)
			p.b.Send(p.local, blob, int64(len(l)))
		}
		time.Sleep(time.Duration(p.random.IntN(60)) * time.Second)
		err := pushManifest(ctx, p.b, p.local, push)
		killed := ctx.Err() != nil
		cancel()
		if err == nil {
			return d
		}
		if killed {
			p.restart()
		}
	}
	p.t.Fatalf("%s cannot push", p.name)
	return d
}

func (p *person) delete(ref content.Ref) {
	for range 20 {
		err := p.b.Delete(p.t.Context(), ref, p.local)
		if err == nil || errors.Is(err, content.ErrNotFound) {
			return
		}
	}
	p.t.Fatalf("%s cannot delete %s", p.name, ref)
}

func (p *person) work(steps int) {
	p.restart()
	for range steps {
		time.Sleep(time.Duration(p.random.IntN(60)) * time.Minute)
		tag := fmt.Sprint(p.name, p.random.IntN(3))
		switch p.random.IntN(6) {
		case 0:
			p.delete(tagged(tag))
			p.tags[tag] = content.Digest{}
		case 1:
			d := p.push("")
			p.digests[d] = "alone"
		case 2:
			for _, d := range slices.SortedFunc(maps.Keys(p.digests), func(a, b content.Digest) int { return strings.Compare(a.Hex(), b.Hex()) }) {
				if p.digests[d] != "gone" {
					p.delete(app.At(d))
					p.digests[d] = "gone"
					for tag, now := range p.tags {
						if now == d {
							p.tags[tag] = content.Digest{}
						}
					}
					break
				}
			}
		default:
			d := p.push(tag)
			p.tags[tag], p.digests[d] = d, "tagged"
		}
	}
	p.b.Close()
}

// TestCleanUpLosesNothing has servers push, move and delete tags of images with the same layers for days, while two others clean up and the
// storage fails now and then. What was acknowledged must be there, what was deleted must not, and in the end nothing else is left.
func TestCleanUpLosesNothing(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, seed := range tunetest.Seeds(t, 200, 0, 1, 80) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			testenv.ExtendedUnless(t, seed == 0)
			synctest.Test(t, func(t *testing.T) { cleanWhilePushing(t, seed) })
		})
	}
}

func cleanWhilePushing(t *testing.T, seed uint64) {
	storage := seededFake(seed)
	storage.set(faults{slow: 300 * time.Millisecond, busy: 0.02, lost: 0.02, cut: 0.02})
	ctx, stop := context.WithCancel(t.Context())
	var cleaners, people sync.WaitGroup
	for range 2 { // without regard to whose turn it is
		b := New(Options{Objects: storage, Prefix: "test/"})
		cleaners.Go(func() {
			defer b.Close()
			for ctx.Err() == nil {
				c := &cleaner{Bucket: b, local: new(uploads), every: time.Hour, now: time.Now(), renewed: time.Now()}
				if err := c.run(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, content.ErrUnavailable) {
					t.Errorf("clean-up: %v", err)
				}
				time.Sleep(time.Duration(storage.chance() * float64(10*time.Minute)))
			}
		})
	}
	all := make([]*person, 3)
	for i := range all {
		all[i] = &person{t: t, name: string(rune('a' + i)), storage: storage, random: rand.New(rand.NewPCG(seed, uint64(i+1))),
			tags: map[string]content.Digest{}, digests: map[content.Digest]string{}}
		people.Go(func() { all[i].work(40) })
	}
	people.Wait()
	storage.set(faults{})
	b := open(t, storage)
	needed := map[content.Digest]bool{}
	check := func() {
		clear(needed)
		for _, p := range all {
			p.check(b, needed)
		}
	}
	check()
	time.Sleep(24 * time.Hour)
	stop()
	cleaners.Wait()
	check()
	for key := range storage.objects {
		rest := strings.TrimPrefix(key, "test/")
		d, err := digestAt(rest, "blobs/")
		if strings.HasPrefix(rest, "blobs/") && (err != nil || !needed[d]) || strings.HasPrefix(rest, "changes/") || strings.Contains(rest, "/-/unused/") {
			t.Errorf("%s is left, want it deleted; the bucket has %q", key, slices.Sorted(maps.Keys(storage.objects)))
		}
	}
}

// check compares the bucket with what the person knows, and adds the layers that must be there to needed.
func (p *person) check(b *Bucket, needed map[content.Digest]bool) {
	ctx, images := p.t.Context(), map[content.Digest]bool{}
	for tag, d := range p.tags {
		a, err := b.Resolve(ctx, tagged(tag), content.Whole)
		switch {
		case d.IsZero() && !errors.Is(err, content.ErrNotFound):
			p.t.Errorf("the deleted tag %s is back: %v", tag, err)
		case !d.IsZero() && (err != nil || a.Digest != d):
			p.t.Errorf("%s is %v, %v, and not %v", tag, a.Digest, err, d)
		}
		images[d] = true
	}
	for d, how := range p.digests {
		if _, err := b.manifest(ctx, app.At(d), time.Minute); how == "gone" && !errors.Is(err, content.ErrNotFound) {
			p.t.Errorf("the deleted image %v is back: %v", d, err)
		}
		images[d] = images[d] || how == "alone"
	}
	delete(images, content.Digest{})
	for d, is := range images {
		if !is {
			continue
		}
		doc, err := b.manifest(ctx, app.At(d), time.Minute)
		if err != nil {
			p.t.Errorf("an acknowledged image is missing: %v", err)
			continue
		}
		for _, k := range doc.Children {
			needed[k.Digest] = true
			if _, err := b.Resolve(ctx, app.Blob(k.Digest), content.Whole); err != nil {
				p.t.Errorf("a layer of %v is missing: %v", d, err)
			}
		}
	}
}
