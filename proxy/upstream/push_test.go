package upstream_test

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// uploads is a registry that takes blobs for those who have its token, and keeps what came of a broken request.
type uploads struct {
	*httptest.Server
	mu       sync.Mutex
	running  []byte
	stored   map[string][]byte // by the path of the repository and the digest
	scopes   []string
	received int
	breakAt  int // bytes of all bodies after which one request fails; 0: never
	maxPiece int // bytes that a part may have; 0: any number, -1: it takes no parts
	says     int // how many bytes of a running upload it says it has, whatever it has; 0: the right number
	parts    int // that were sent
	drops    int // questions about an upload that lose their connection
	failures int // requests that are answered by 503 before one is served

	trusts   bool // it stores any complete upload without checking the digest
	canceled bool // a session was deleted
}

func newUploads(t *testing.T) *uploads {
	u := &uploads{stored: map[string][]byte{}}
	u.Server = httptest.NewServer(u)
	t.Cleanup(u.Close)
	return u
}

func (u *uploads) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.mu.Lock()
	defer u.mu.Unlock()
	q := r.URL.Query()
	repo, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/"), "/blobs/")
	if r.URL.Path == "/token" {
		u.scopes = append(u.scopes, strings.Join(q["scope"], " "))
		fmt.Fprintf(w, `{"token":"t%d"}`, len(u.scopes))
		return
	}
	if !strings.HasPrefix(r.Header.Get("Authorization"), "Bearer t") {
		w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="%s/token",service="s"`, u.URL))
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if u.failures > 0 && r.Method == http.MethodPut {
		u.failures--
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Location", "/v2/"+repo+"/blobs/uploads/1?state=x")
	switch r.Method {
	case http.MethodPost:
		if b, ok := u.stored[q.Get("from")+q.Get("mount")]; ok {
			u.stored[repo+q.Get("mount")] = b
			w.WriteHeader(http.StatusCreated)
			return
		}
		u.running = nil
		w.WriteHeader(http.StatusAccepted)
	case http.MethodGet:
		if u.drops > 0 {
			u.drops--
			panic(http.ErrAbortHandler)
		}
		w.Header().Set("Range", fmt.Sprintf("0-%d", max(0, len(u.running)-1)))
		w.WriteHeader(http.StatusNoContent)
	case http.MethodPatch:
		u.parts++
		if r.ContentLength > int64(u.maxPiece) && u.maxPiece != 0 {
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			return
		}
		var first, last int
		if _, err := fmt.Sscanf(r.Header.Get("Content-Range"), "%d-%d", &first, &last); err != nil || first != len(u.running) {
			w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			return
		}
		u.receive(r.Body)
		w.Header().Set("Range", fmt.Sprintf("0-%d", cmp.Or(u.says, len(u.running))-1))
		w.WriteHeader(http.StatusAccepted)
	case http.MethodPut:
		u.receive(r.Body)
		if !u.trusts && q.Get("digest") != content.Sum(u.running).String() {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"errors":[{"code":"DIGEST_INVALID","message":"no"}]}`)
			return
		}
		u.stored[repo+q.Get("digest")] = u.running
		w.WriteHeader(http.StatusCreated)
	default:
		u.canceled = true
		w.WriteHeader(http.StatusNoContent)
	}
}

// receive appends a body, and breaks off in the middle if that is due.
func (u *uploads) receive(body io.Reader) {
	if u.breakAt > 0 {
		body = io.LimitReader(body, int64(u.breakAt-u.received))
	}
	b, err := io.ReadAll(body)
	u.running = append(u.running, b...)
	if u.received += len(b); err != nil || u.breakAt > 0 && u.received == u.breakAt {
		u.breakAt = 0
		panic(http.ErrAbortHandler)
	}
}

// TestPushBlob pushes blobs of all sizes over a line that breaks, and has one taken from another repository.
func TestPushBlob(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, size := range []int64{0, 1, 1 << 20, 16 << 20, 16<<20 + 1, 40 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			u := newUploads(t)
			h := registries(t, upstream.Options{}, upstream.Config{Endpoints: []string{u.URL}, Push: true})
			blob := origintest.Synthetic(1, size)
			up := upstream.Upload{Ref: blobRef(blob.Digest()), Size: size, Data: bytes.NewReader(blob.Bytes())}
			u.breakAt = int(size * 2 / 3)
			_, err := h.PushBlob(t.Context(), up)
			if got := u.stored[repo+blob.Digest().String()]; err != nil || int64(len(got)) != size {
				t.Fatalf("%d bytes are there, %v", len(got), err)
			}
			if u.received > int(size)+16<<20 {
				t.Errorf("%d bytes were sent", u.received)
			}
			before := u.received
			other := up
			other.Ref.Repo, other.Data, other.From = "team/other", nil, []content.Ref{up.Ref}
			if _, err := h.PushBlob(t.Context(), other); err != nil || u.stored["team/other"+blob.Digest().String()] == nil && size > 0 || u.received != before {
				t.Errorf("not taken from the other repository: %v, %d bytes sent", err, u.received-before)
			}
			want := []string{"repository:" + repo + ":pull,push", "repository:team/other:pull,push repository:" + repo + ":pull"}
			if strings.Join(u.scopes, "; ") != strings.Join(want, "; ") {
				t.Errorf("%q", u.scopes)
			}
		})
	}
}

func TestUploadResumesAfterItsStatusRequestHasFailed(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const size = 5 << 20
	u := newUploads(t)
	u.breakAt, u.drops = size/2, 2
	h := registries(t, upstream.Options{}, upstream.Config{Endpoints: []string{u.URL}, Push: true})
	blob := origintest.Synthetic(1, size)
	_, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(blob.Digest()), Size: size, Data: bytes.NewReader(blob.Bytes())})
	if err != nil || u.received != size || u.drops > 0 {
		t.Errorf("%v: the registry got %d bytes and has %d failures left, want %d and none", err, u.received, u.drops, size)
	}
}

// TestPushBlobWhole sends a blob by one request, to registries that take parts of any size, small ones, or none.
func TestPushBlobWhole(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	const size = 20 << 20
	blob := origintest.Synthetic(1, size)
	for name, c := range map[string]struct{ maxPiece, says, most int }{
		"any parts": {0, 0, size}, "parts of 4 MiB": {4 << 20, 0, size}, "no parts": {-1, 0, 2 * size},
		"parts that do not advance": {0, 1 << 20, 2*size + 4<<20},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // each waits before it retries
			u := newUploads(t)
			u.maxPiece, u.says = c.maxPiece, c.says
			h := registries(t, upstream.Options{}, upstream.Config{Endpoints: []string{u.URL}, Push: true})
			up := upstream.Upload{Ref: blobRef(blob.Digest()), Size: size, Data: bytes.NewReader(blob.Bytes())}
			if _, err := h.PushBlob(t.Context(), up); err != nil || u.parts != 0 || u.received != size {
				t.Errorf("%v, %d parts, %d bytes", err, u.parts, u.received)
			}
			up.Ref.Repo = "team/again"
			u.received, u.breakAt = 0, size/2
			if _, err := h.PushBlob(t.Context(), up); err != nil || u.received > c.most || len(u.stored[up.Ref.Repo+blob.Digest().String()]) != size {
				t.Errorf("after a break: %v, %d bytes", err, u.received)
			}
		})
	}
}

// TestPushFails checks that a wrong digest, a missing blob and unreadable data end a push at once, each by its own error.
func TestPushFails(t *testing.T) {
	u := newUploads(t)
	h := registries(t, upstream.Options{}, upstream.Config{Endpoints: []string{u.URL}, Push: true})
	d := content.Sum([]byte("right"))
	if _, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(d), Size: 5, Data: strings.NewReader("wrong")}); !errors.Is(err, content.ErrCorrupt) {
		t.Errorf("%v", err)
	}
	if _, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(d), Size: 5, From: []content.Ref{blobRef(d)}}); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("%v", err)
	}
	cause := errors.New("the disk is gone")
	if _, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(d), Size: 5, Data: broken{cause}}); !errors.Is(err, cause) {
		t.Errorf("%v", err)
	}
	u.mu.Lock() // the server may still handle the last request
	u.failures = 1
	u.mu.Unlock()
	if _, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(d), Size: 5, Data: strings.NewReader("right")}); err != nil {
		t.Errorf("one 503 ended the push: %v", err)
	}
}

type broken struct{ err error }

func (b broken) ReadAt([]byte, int64) (int, error) { return 0, b.err }

// countingReader counts the bytes that are read.
type countingReader struct {
	io.ReaderAt
	n atomic.Int64
}

func (c *countingReader) ReadAt(b []byte, off int64) (int, error) {
	n, err := c.ReaderAt.ReadAt(b, off)
	c.n.Add(int64(n))
	return n, err
}

func TestPushVerifiesTheWholeBlobInOnePass(t *testing.T) {
	const size = 100 << 10
	blob := origintest.Synthetic(1, size)
	for _, resumed := range []int{0, size / 2, size} {
		for _, flipped := range []int{-1, 0, size - 1} {
			t.Run(fmt.Sprintf("resumed at %d, corrupt at %d", resumed, flipped), func(t *testing.T) {
				data := bytes.Clone(blob.Bytes())
				var want error
				if flipped >= 0 {
					data[flipped]++
					want = content.ErrCorrupt
				}
				u := newUploads(t)
				u.trusts = true
				u.running = bytes.Clone(data[:resumed])
				h := registries(t, upstream.Options{}, upstream.Config{Endpoints: []string{u.URL}, Push: true})
				medium := &countingReader{ReaderAt: bytes.NewReader(data)}
				session := u.URL + "/v2/" + repo + "/blobs/uploads/1"
				_, err := h.PushBlob(t.Context(), upstream.Upload{Ref: blobRef(blob.Digest()), Size: size, Data: medium, Session: session})
				u.Close() // waits for the handlers
				if !errors.Is(err, want) || medium.n.Load() != size {
					t.Errorf("got %v after reading %d bytes, want %v after %d", err, medium.n.Load(), want, size)
				}
				isStored := len(u.stored) > 0
				if isStored != (want == nil) || u.canceled == isStored {
					t.Errorf("stored: %v, session canceled: %v; want an intact blob stored, and a corrupt one canceled", isStored, u.canceled)
				}
			})
		}
	}
}
