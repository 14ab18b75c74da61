package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// repo is where everything lies: short enough that docker's default registry needs no other name for it.
const repo = "/v2/library/bench"

// paceStep is what a paced answer sends at once: 1.3 ms at 200 MB/s, so that timers are no part of the figure and
// the first byte comes with the header.
const paceStep = 256 << 10

// origin is the upstream of all contestants: the pull side of the distribution API over files in memory, sent by
// sendfile so that it costs the machine as little as it can. It counts what it is asked for and what it sent.
// It is not an origintest.Origin, which copies each byte: that would take CPU time from the contestants.
type origin struct {
	addr    string
	dir     string
	start   time.Time // what blobs measure time from
	servers []*http.Server
	serving sync.WaitGroup

	mu        sync.Mutex // guards the maps
	blobs     map[string]*blob
	manifests map[string][]byte // by digest and by tag
}

// blob is one large piece of content, of random bytes.
type blob struct {
	digest string
	size   int64
	file   string
	line

	gets  atomic.Int64 // GETs, ranges included
	sent  atomic.Int64 // bytes of bodies
	first atomic.Int64 // when the first body began, in nanoseconds since the origin's start; 0: not yet
}

// line is what lies between the registry and who asks it.
type line struct {
	pace int64         // bytes per second and connection; 0: as fast as it goes
	away time.Duration // a round trip: one passes before an answer, and another one for a new connection
}

// newConnection marks the context of a connection that no request has come by.
type newConnection struct{}

func (b *blob) path() string { return repo + "/blobs/" + b.digest }

// newOrigin starts an origin that keeps its files in dir.
func newOrigin(dir string) (*origin, error) {
	dir, err := os.MkdirTemp(dir, "versus-origin-")
	if err != nil {
		return nil, err
	}
	o := &origin{dir: dir, start: time.Now(), blobs: map[string]*blob{}, manifests: map[string][]byte{}}
	if o.addr, _, err = o.listen(false); err != nil {
		return nil, errors.Join(err, o.close())
	}
	return o, nil
}

// listen opens another address. Each server gets its own, so that its requests can be counted.
func (o *origin) listen(withTLS bool) (addr string, requests *atomic.Int64, err error) {
	l, err := listen("127.0.0.1:0", withTLS)
	if err != nil {
		return "", nil, err
	}
	requests = new(atomic.Int64)
	s := &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			requests.Add(1)
			o.ServeHTTP(w, r)
		}),
		ConnContext: func(ctx context.Context, _ net.Conn) context.Context {
			return context.WithValue(ctx, newConnection{}, new(sync.Once))
		},
	}
	o.servers = append(o.servers, s)
	o.serving.Go(func() { _ = s.Serve(l) })
	return l.Addr().String(), requests, nil
}

func (o *origin) close() (err error) {
	for _, s := range o.servers {
		err = errors.Join(err, s.Close())
	}
	o.serving.Wait()
	return errors.Join(err, os.RemoveAll(o.dir))
}

// add makes a blob of size bytes that nobody has seen before.
func (o *origin) add(size int64, by line) (*blob, error) {
	f, err := os.CreateTemp(o.dir, "blob-")
	if err != nil {
		return nil, err
	}
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], rand.Uint64())
	hash := sha256.New()
	_, err = io.CopyN(io.MultiWriter(f, hash), rand.NewChaCha8(seed), size)
	if err := errors.Join(err, f.Close()); err != nil {
		return nil, fmt.Errorf("make a blob: %w", err)
	}
	b := &blob{digest: digestOf(hash.Sum(nil)), size: size, file: f.Name(), line: by}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.blobs[b.digest] = b
	return b, nil
}

// drop removes blobs, to free their memory.
func (o *origin) drop(blobs ...*blob) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range blobs {
		delete(o.blobs, b.digest)
		os.Remove(b.file)
	}
}

// tag publishes a manifest by its digest and by name, and returns its digest.
func (o *origin) tag(name string, manifest []byte) string {
	sum := sha256.Sum256(manifest)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.manifests[name], o.manifests[digestOf(sum[:])] = manifest, manifest
	return digestOf(sum[:])
}

func digestOf(sum []byte) string { return "sha256:" + hex.EncodeToString(sum) }

// ServeHTTP answers as a registry does, without the errors' bodies.
func (o *origin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Docker-Distribution-Api-Version", "registry/2.0")
	if r.URL.Path == "/v2/" {
		return
	}
	if ref, ok := strings.CutPrefix(r.URL.Path, repo+"/manifests/"); ok {
		o.serveManifest(w, r, ref)
		return
	}
	digest, _ := strings.CutPrefix(r.URL.Path, repo+"/blobs/")
	o.mu.Lock()
	b := o.blobs[digest]
	o.mu.Unlock()
	if b == nil {
		http.NotFound(w, r)
		return
	}
	b.serve(w, r, o.start)
}

func (o *origin) serveManifest(w http.ResponseWriter, r *http.Request, ref string) {
	o.mu.Lock()
	m := o.manifests[ref]
	o.mu.Unlock()
	if m == nil {
		http.NotFound(w, r)
		return
	}
	sum := sha256.Sum256(m)
	w.Header().Set("Content-Type", manifestType)
	if bytes.Contains(m, []byte(indexType)) {
		w.Header().Set("Content-Type", indexType)
	}
	w.Header().Set("Docker-Content-Digest", digestOf(sum[:]))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(m))
}

func (b *blob) serve(w http.ResponseWriter, r *http.Request, start time.Time) {
	f, err := os.Open(b.file)
	if err != nil {
		http.NotFound(w, r)
		return
	}
	defer f.Close()
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Docker-Content-Digest", b.digest)
	if r.Method == http.MethodGet {
		b.gets.Add(1)
	}
	if b.away > 0 {
		_ = system.Sleep(r.Context(), b.away)
		r.Context().Value(newConnection{}).(*sync.Once).Do(func() { _ = system.Sleep(r.Context(), b.away) })
	}
	http.ServeContent(&pacedWriter{ResponseWriter: w, ctx: r.Context(), blob: b, start: start}, r, "", time.Time{}, f)
}

// pacedWriter sends an answer at its blob's pace and counts it.
type pacedWriter struct {
	http.ResponseWriter
	ctx   context.Context
	blob  *blob
	start time.Time
}

// ReadFrom takes what http.ServeContent hands over: a limited file, which goes out by sendfile in steps that keep to a
// schedule set by the first.
func (p *pacedWriter) ReadFrom(r io.Reader) (sent int64, err error) {
	body, ok := r.(*io.LimitedReader)
	if !ok {
		return 0, errors.New("not a limited file")
	}
	began := time.Now()
	p.blob.first.CompareAndSwap(0, int64(began.Sub(p.start)))
	for body.N > 0 && err == nil {
		step := body.N
		if p.blob.pace > 0 {
			step = min(step, paceStep)
			_ = system.Sleep(p.ctx, time.Until(began.Add(time.Duration(sent*int64(time.Second)/p.blob.pace))))
		}
		var n int64
		p.blob.sent.Add(step) // before: nobody is to have bytes that are not counted yet
		n, err = io.CopyN(p.ResponseWriter, body.R, step)
		p.blob.sent.Add(n - step)
		body.N -= n
		sent += n
	}
	return sent, err
}
