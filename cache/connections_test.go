package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// farRegistry is a registry whose connections are slow. It serves several ranges of a blob at the same time.
type farRegistry struct {
	*fakeRegistry
	each, all int64 // bytes per second of one connection, and of all together
	limit     int   // Answer.Connections
	refuse    error // for optional requests
	together  bool  // it sends several ranges in one response

	mu        sync.Mutex
	now, most int       // connections
	free      time.Time // when the line that all share is free
	asked     int       // requests to the registry, and not by More
}

// farAway is the time of a round trip.
const farAway = 80 * time.Millisecond

func (r *farRegistry) Open(ctx context.Context, ref Ref, want Want) (Answer, error) {
	r.mu.Lock()
	r.asked++
	r.mu.Unlock()
	return r.open(ctx, ref, want)
}

func (r *farRegistry) open(ctx context.Context, ref Ref, want Want) (Answer, error) {
	time.Sleep(2 * farAway)
	a, err := r.fakeRegistry.Open(ctx, ref, want)
	if err != nil {
		return a, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now++
	r.most = max(r.most, r.now)
	a.Body = &farBody{ReadCloser: a.Body, h: r}
	a.More = farRanges{r, ref}
	return a, nil
}

// farRanges requests further ranges of a blob.
type farRanges struct {
	h   *farRegistry
	ref Ref
}

func (r farRanges) Connections() int { return r.h.limit }

func (r farRanges) Link() content.Link { return content.Link{} }

func (r farRanges) Open(ctx context.Context, want Want, optional bool) (Answer, error) {
	if optional && r.h.refuse != nil {
		return Answer{}, r.h.refuse
	}
	return r.h.open(ctx, r.ref, want)
}

func (r farRanges) OpenParts(ctx context.Context, parts []content.Part) (content.Parts, error) {
	time.Sleep(2 * farAway)
	if !r.h.together {
		return nil, ErrUnavailable
	}
	return &farParts{ctx, r, parts}, nil
}

// farParts is a response with several ranges.
type farParts struct {
	ctx   context.Context
	from  farRanges
	parts []content.Part
}

func (p *farParts) Next() (content.Part, io.Reader, error) {
	if len(p.parts) == 0 {
		return content.Part{}, nil, io.EOF
	}
	next, h := p.parts[0], p.from.h
	p.parts = p.parts[1:]
	a, err := h.fakeRegistry.Open(p.ctx, p.from.ref, Want{Off: next.Off, N: next.N})
	if err != nil {
		return next, nil, err
	}
	b, err := io.ReadAll(&farBody{ReadCloser: a.Body, h: h})
	return next, bytes.NewReader(b), errors.Join(err, a.Body.Close())
}

func (p *farParts) Close() error { return nil }

type farBody struct {
	io.ReadCloser
	h *farRegistry
}

func (b *farBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	h := b.h
	h.mu.Lock()
	now := time.Now()
	if h.free.Before(now) {
		h.free = now
	}
	h.free = h.free.Add(time.Duration(n) * time.Second / time.Duration(h.all))
	wait := max(h.free.Sub(now), time.Duration(n)*time.Second/time.Duration(h.each))
	h.mu.Unlock()
	time.Sleep(wait)
	return n, err
}

func (b *farBody) Close() error {
	b.h.mu.Lock()
	b.h.now--
	b.h.mu.Unlock()
	return b.ReadCloser.Close()
}

// Several connections are used only where they make the download faster, and all faults of a source are survived.
func TestSeveralConnections(t *testing.T) {
	testenv.Slow(t)
	const each = 20_000_000
	blob := newComputedContent(1, 128<<20)
	broken := errors.New("broken")
	for i, x := range []struct {
		name  string
		spoil func(*farRegistry)
		most  float64 // time, in times of one connection alone
		conns int
		bytes float64 // sent, in times of the blob
	}{
		{"each connection is limited", func(*farRegistry) {}, 0.35, 4, 1.01},
		{"two are allowed", func(h *farRegistry) { h.limit = 2 }, 0.56, 2, 1.01},
		{"one is allowed", func(h *farRegistry) { h.limit = 1 }, 1, 1, 1},
		{"all connections share a line", func(h *farRegistry) { h.all = each }, 1.03, 2, 1.01},
		{"limits leave no room", func(h *farRegistry) { h.refuse = ErrLimited }, 1, 1, 1},
		{"ranges are ignored", func(h *farRegistry) { h.noRanges = true }, 1.01, 2, 1.01},
		{"other connections fail", func(h *farRegistry) {
			h.fault = func(r request) fault { return fault{err: onlyIf(r.n > 0 && r.n < 4, broken)} }
		}, 1, 2, 1.01},
		{"all connections are cut", func(h *farRegistry) {
			h.fault = func(r request) fault {
				if r.n > 8 {
					return fault{}
				}
				return fault{cut: r.want.Off + 5<<20}
			}
		}, 1.1, 4, 1.01},
	} {
		t.Run(x.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, i == 0)
			synctest.Test(t, func(t *testing.T) {
				h := &farRegistry{fakeRegistry: newFakeRegistry(), each: each, all: 1e10, limit: 4}
				x.spoil(h)
				ref := h.addContent("docker.io", "library/a", blob.digest, blob)
				c := open(t, h, Options{ScrubRate: -1})
				began := time.Now()
				if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); err != nil {
					t.Errorf("%d bytes, %v", n, err)
				}
				took := float64(time.Since(began)) / float64(2*farAway+time.Duration(blob.size)*time.Second/each)
				sent := float64(h.bytes(ref.Digest)) / float64(blob.size)
				if took > x.most+0.001 || h.most > x.conns || sent > x.bytes || h.asked != 1 || h.now != 0 {
					t.Errorf("took %.3f, %d connections, %.3f of the bytes, %q", took, h.most, sent, h.opens)
				}
			})
		})
	}
}

// If one of several connections brings wrong bytes, no client gets a clean response with them, and the next pull succeeds.
func TestOneConnectionIsWrong(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	blob, other := newComputedContent(1, 64<<20), newComputedContent(2, 64<<20)
	for name, spoil := range map[string]func(h *farRegistry, ref Ref, r request) fault{
		"wrong bytes": func(_ *farRegistry, _ Ref, r request) fault {
			return fault{flip: map[int]int64{2: r.want.Off + 100}[r.n]}
		},
		"another size": func(_ *farRegistry, _ Ref, r request) fault {
			return fault{size: map[int]int64{2: 64<<20 + 1}[r.n]}
		},
		"changed content": func(h *farRegistry, ref Ref, r request) fault {
			if r.n == 2 {
				h.addContent(ref.Registry, ref.Repo, ref.Digest, other)
			}
			return fault{}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &farRegistry{fakeRegistry: newFakeRegistry(), each: 20_000_000, all: 1e10, limit: 4}
				ref := h.addContent("docker.io", "library/a", blob.digest, blob)
				h.fault = func(r request) fault { return spoil(h, ref, r) }
				c := open(t, h, Options{ScrubRate: -1})
				n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob)
				if err != nil && n == blob.size || err == nil && name != "another size" { // that is noticed before a byte of it is used
					t.Errorf("%d bytes, %v", n, err)
				}
				h.addContent("docker.io", "library/a", blob.digest, blob)
				if n, _, err := fetchRange(t.Context(), c, ref, 0, -1, blob); err != nil {
					t.Errorf("afterwards: %d bytes, %v", n, err)
				}
			})
		})
	}
}

func onlyIf(yes bool, err error) error {
	if yes {
		return err
	}
	return nil
}

// Many ranges in one request are fetched by one request, or else side by side. A source that fails in the middle costs
// nothing but time.
func TestManyRangesAtOnce(t *testing.T) {
	raceOnlyInShort(t)
	blob := newComputedContent(1, 64<<20)
	var parts []disk.Span
	for i := range int64(59) {
		parts = append(parts, disk.Span{From: i << 20, To: i<<20 + 100<<10})
	}
	for _, x := range []struct {
		name  string
		spoil func(*farRegistry)
		most  time.Duration // a single range takes 165 ms
	}{
		{"by one request", func(h *farRegistry) { h.together = true }, 650 * time.Millisecond},
		{"side by side", func(*farRegistry) {}, 700 * time.Millisecond},
		{"one after another", func(h *farRegistry) { h.refuse = ErrLimited }, 12 * time.Second},
		{"an error in the middle", func(h *farRegistry) {
			h.together = true
			h.fault = func(r request) fault { return fault{err: onlyIf(r.n == 20, ErrUnavailable)} }
		}, time.Second},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &farRegistry{fakeRegistry: newFakeRegistry(), each: 20_000_000, all: 1e10, limit: 4}
				x.spoil(h)
				ref := h.addContent("docker.io", "library/a", blob.digest, blob)
				c := open(t, h, Options{ScrubRate: -1})
				began := time.Now()
				if err := fetchParts(t.Context(), c, ref, parts, blob); err != nil {
					t.Error(err)
				}
				took, sent := time.Since(began), h.bytes(ref.Digest)
				if took > x.most || h.asked > 1 && h.refuse == nil || sent != 59*100<<10 {
					t.Errorf("took %v, %d requests, %d bytes", took, h.asked, sent)
				}
			})
		})
	}
}

// When a client requests a whole layer of an image, the next ones are downloaded too, until the client is gone for a while.
func TestLayersAhead(t *testing.T) {
	for _, x := range []struct {
		name   string
		client string
		fill   Fill
		config string // media type
		want   int    // layers that are stored after a client pulled the first
	}{
		{"image", "192.0.2.1", FillAuto, "application/vnd.oci.image.config.v1+json", 1 + layersAhead},
		{"other artifact", "192.0.2.1", FillAuto, "application/vnd.example.files", 1},
		{"only what was asked for", "192.0.2.1", FillAsked, "application/vnd.oci.image.config.v1+json", 1},
		{"unknown client", "", FillAuto, "application/vnd.oci.image.config.v1+json", 1},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &farRegistry{fakeRegistry: newFakeRegistry(), each: 20_000_000, all: 1e10, limit: 4}
				c := open(t, h, Options{ScrubRate: -1, Fill: x.fill})
				ctx := content.WithClient(t.Context(), x.client)
				var layers []Ref
				text := `{"schemaVersion":2,"config":{"mediaType":"` + x.config + `","digest":"` + Sum(nil).String() + `","size":0},"layers":[`
				for i := range uint64(6) {
					data := randomBytes(i, 1<<20)
					layers = append(layers, h.addBlob("docker.io", "library/a", data))
					if i > 0 {
						text += ","
					}
					text += fmt.Sprintf(`{"mediaType":"application/vnd.oci.image.layer.v1.tar","digest":%q,"size":%d}`, layers[i].Digest, len(data))
				}
				tag := h.addTag("docker.io", "library/a", "1", []byte(text+"]}"))
				for _, ref := range []Ref{tag, layers[0]} {
					b, err := c.Open(ctx, ref, Whole)
					if err == nil {
						err = errors.Join(b.SendRange(ctx, io.Discard, 0, -1), b.Close())
					}
					if err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(2 * prefetchGrace)
				stored := 0
				for _, ref := range layers {
					if c.Holds(ref.Digest) {
						stored++
					}
				}
				if stored != x.want {
					t.Errorf("%d layers are stored, want %d", stored, x.want)
				}
			})
		})
	}
}
