package cluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// fakeRegistry stands in for all registries of a cluster. It serves the content that a test adds, and counts what it sends.
type fakeRegistry struct {
	mu    sync.Mutex
	blobs map[cache.Digest][]byte
	tags  map[string]cache.Digest
	lists map[cache.Digest]cache.Digest // referrers lists, by the digest they refer to
	gets  map[string]int                // by ref
	heads map[string]int
	slow  time.Duration // until the first byte
	pace  time.Duration // of each 64 KiB
	wrong int           // of the next GETs that send a flipped bit at the end
	down  bool
	sent  atomic.Int64 // bytes
}

func newRegistry() *fakeRegistry {
	return &fakeRegistry{blobs: map[cache.Digest][]byte{}, tags: map[string]cache.Digest{}, lists: map[cache.Digest]cache.Digest{}, gets: map[string]int{}, heads: map[string]int{}}
}

func (w *fakeRegistry) blob(n int, seed uint64) cache.Ref {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)})
	_, _ = r.Read(b)
	return w.put(cache.KindBlob, fmt.Sprintf("library/app%d", seed%7), b)
}

func (w *fakeRegistry) put(kind cache.Kind, repo string, b []byte) cache.Ref {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := cache.Sum(b)
	w.blobs[d] = b
	return cache.Ref{Registry: "docker.io", Repo: repo, Kind: kind, Digest: d}
}

func (w *fakeRegistry) image(repo, tag string, layers ...cache.Ref) cache.Ref {
	list := ""
	for i, l := range layers {
		if i > 0 {
			list += ","
		}
		list += fmt.Sprintf(`{"mediaType":"application/octet-stream","digest":%q,"size":%d}`, l.Digest, len(w.blobs[l.Digest]))
	}
	ref := w.put(cache.KindManifest, repo, fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","layers":[%s],"annotations":{"n":%q}}`, list, repo+tag))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.tags[repo+":"+tag] = ref.Digest
	return cache.Ref{Registry: "docker.io", Repo: repo, Kind: cache.KindManifest, Tag: tag}
}

// referrers returns the reference to a referrers list for a manifest. The list is never empty.
func (w *fakeRegistry) referrers(of cache.Ref) cache.Ref {
	doc := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[],"annotations":{"of":%q}}`, of.Digest)
	w.mu.Lock()
	defer w.mu.Unlock()
	d := cache.Sum(doc)
	w.blobs[d], w.lists[of.Digest] = doc, d
	return cache.Ref{Registry: of.Registry, Repo: of.Repo, Kind: cache.KindReferrers, Digest: of.Digest}
}

func (w *fakeRegistry) find(ref cache.Ref, count map[string]int) (cache.Answer, []byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	count[ref.String()]++
	d := ref.Digest
	if ref.Tag != "" {
		d = w.tags[ref.Repo+":"+ref.Tag]
	}
	if ref.Kind == cache.KindReferrers {
		d = w.lists[ref.Digest]
	}
	b, ok := w.blobs[d]
	switch {
	case w.down:
		return cache.Answer{}, nil, fmt.Errorf("%s: %w", ref, cache.ErrUnavailable)
	case !ok:
		return cache.Answer{}, nil, fmt.Errorf("%s: %w", ref, cache.ErrNotFound)
	}
	a := cache.Answer{Digest: d, Size: int64(len(b))}
	switch ref.Kind {
	case cache.KindManifest:
		a.MediaType = "application/vnd.oci.image.manifest.v1+json"
	case cache.KindReferrers:
		a.MediaType = "application/vnd.oci.image.index.v1+json"
	}
	return a, b, nil
}

func (w *fakeRegistry) Resolve(ctx context.Context, ref cache.Ref, want cache.Want) (cache.Answer, error) {
	if system.Sleep(ctx, w.slow) != nil {
		return cache.Answer{}, ctx.Err()
	}
	a, _, err := w.find(ref, w.heads)
	if err == nil && a.Digest == want.Known {
		err = cache.ErrUnchanged
	}
	return a, err
}

func (w *fakeRegistry) Open(ctx context.Context, ref cache.Ref, want cache.Want) (cache.Answer, error) {
	a, b, err := w.find(ref, w.gets)
	if system.Sleep(ctx, w.slow) != nil {
		return cache.Answer{}, ctx.Err()
	}
	if err != nil {
		return a, err
	}
	if want.Off > int64(len(b)) { // the caller has a larger size from another source
		return a, fmt.Errorf("%s: it has %d bytes, asked from %d on: %w", ref, len(b), want.Off, cache.ErrCorrupt)
	}
	end := len(b)
	if want.N >= 0 {
		end = min(end, int(want.Off+want.N))
	}
	w.mu.Lock()
	if w.wrong > 0 {
		w.wrong--
		b = bytes.Clone(b)
		b[len(b)-1] ^= 1
	}
	w.mu.Unlock()
	a.Off = want.Off
	a.Body = io.NopCloser(&slowly{ctx, bytes.NewReader(b[want.Off:end]), w.pace, &w.sent})
	return a, nil
}

type slowly struct {
	ctx  context.Context
	r    io.Reader
	pace time.Duration
	sent *atomic.Int64
}

func (p *slowly) Read(b []byte) (int, error) {
	if system.Sleep(p.ctx, p.pace) != nil {
		return 0, p.ctx.Err()
	}
	n, err := p.r.Read(b[:min(len(b), 64<<10)])
	p.sent.Add(int64(n))
	return n, err
}

// most returns the object with the most requests, and their number.
func most(m map[string]int) (n int, what string) {
	for k, v := range m {
		if v > n {
			n, what = v, k
		}
	}
	return n, what
}

func (w *fakeRegistry) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.gets)
	clear(w.heads)
}

// corpus returns references to some images and all their parts.
func (w *fakeRegistry) corpus(images, layers, size int) (refs []cache.Ref) {
	for i := range images {
		repo := fmt.Sprintf("library/image%d", i)
		var blobs []cache.Ref
		for l := range layers {
			b := w.blob(size, uint64(1000+i*layers+l))
			b.Repo = repo
			blobs = append(blobs, b)
		}
		refs = append(append(refs, w.image(repo, "1", blobs...)), blobs...)
	}
	return refs
}
