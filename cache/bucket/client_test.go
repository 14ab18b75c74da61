package bucket

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const secret = "a secret of this test"

// serve starts an object storage with the bucket "images", and returns its address.
func serve(t *testing.T, flags ...string) string {
	t.Helper()
	program, err := exec.LookPath("versitygw")
	if err != nil && os.Getenv("TIDEPOOL_E2E") == "required" {
		t.Fatal(err)
	}
	if err != nil {
		t.Skip(err)
	}
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "images"), 0o755); err != nil {
		t.Fatal(err)
	}
	addr, err := origintest.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, append(flags, "--access", "tidepool", "--secret", secret, "--port", addr, "posix", dir)...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	for range 6000 {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			_ = c.Close()
			return addr
		}
		time.Sleep(10 * time.Millisecond) // another process: only asking tells
	}
	t.Fatal("versitygw does not answer")
	return ""
}

func client(t *testing.T, addr, bucket, key string) *Client {
	t.Helper()
	transport := http.DefaultTransport.(*http.Transport).Clone()
	t.Cleanup(transport.CloseIdleConnections)
	c, err := NewClient(ClientOptions{Endpoint: url.URL{Scheme: "http", Host: addr}, Region: "us-east-1", Bucket: bucket, Transport: transport,
		Login: func(context.Context) (Login, error) {
			return Login{AccessKey: "tidepool", SecretKey: key, Until: time.Now().Add(time.Minute)}, nil
		}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestClient uses a real object storage for all that a bucket needs.
func TestClient(t *testing.T) {
	addr := serve(t)
	c, ctx := client(t, addr, "images", secret), t.Context()
	put := func(key, text string, how Writing) error {
		return c.Put(ctx, key, bytes.NewReader([]byte(text)), int64(len(text)), how)
	}
	is := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	is("a new object", put("a/1", "one", Writing{New: true}), nil)
	is("the same again", put("a/1", "two", Writing{New: true}), errChanged)
	is("over another version", put("a/1", "two", Writing{Over: "00000000000000000000000000000000"}), errChanged)
	o, err := c.Stat(ctx, "a/1")
	is("the description", err, nil)
	is("over this version", put("a/1", "three", Writing{Over: o.ETag}), nil)
	is("a wrong digest", put("a/2", "four", Writing{SHA256: content.Sum([]byte("five"))}), ErrRefused)
	is("the right digest", put("a/2!", "", Writing{SHA256: content.Sum(nil)}), nil)
	_, err = c.Stat(ctx, "a/2")
	is("what was refused", err, content.ErrNotFound)
	_, err = c.Get(ctx, "a/2", 0, -1)
	is("what was refused", err, content.ErrNotFound)
	for _, r := range []struct {
		off, n int64
		want   string
	}{{0, -1, "three"}, {0, 1, "t"}, {1, 2, "hr"}, {2, -1, "ree"}} {
		o, err := c.Get(ctx, "a/1", r.off, r.n)
		is("a range", err, nil)
		got, err := io.ReadAll(o.Body)
		is("a range", errors.Join(err, o.Body.Close()), nil)
		if string(got) != r.want || o.Size != 5 {
			t.Errorf("%d bytes from %d on are %q of %d", r.n, r.off, got, o.Size)
		}
	}
	list, more, err := c.List(ctx, "a/", "", 1)
	if err != nil || !more || len(list) != 1 || list[0].Key != "a/1" || list[0].Size != 5 {
		t.Errorf("the first page is %+v, %v, %v", list, more, err)
	}
	list, more, err = c.List(ctx, "a/", "a/1", 1)
	if err != nil || more || len(list) != 1 || list[0].Key != "a/2!" {
		t.Errorf("the second page is %+v, %v, %v", list, more, err)
	}
	is("delete", errors.Join(c.Delete(ctx, "a/1"), c.Delete(ctx, "a/1")), nil)

	_, err = client(t, addr, "others", secret).Get(ctx, "a/1", 0, -1)
	is("a bucket that does not exist", err, ErrRefused)
	_, err = client(t, addr, "images", "wrong").Get(ctx, "a/1", 0, -1)
	is("a wrong login", err, ErrRefused)
	_, err = client(t, "127.0.0.1:1", "images", secret).Get(ctx, "a/1", 0, -1)
	is("a storage that is down", err, content.ErrUnavailable)
	if errors.Is(err, ErrRefused) {
		t.Errorf("a storage that is down has refused: %v", err)
	}
}

// TestClientBehindProxy checks that no object is taken for missing while a proxy answers in place of the storage.
func TestClientBehindProxy(t *testing.T) {
	testenv.Slow(t)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/missing") {
			w.Header().Set("Content-Type", "application/xml")
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, "<Error><Code>NoSuchKey</Code></Error>")
			return
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(s.Close)
	c := client(t, s.Listener.Addr().String(), "images", secret)
	for key, want := range map[string]error{"missing": content.ErrNotFound, "there": content.ErrUnavailable} {
		_, found := c.Stat(t.Context(), key)
		_, read := c.Get(t.Context(), key, 0, -1)
		if !errors.Is(found, want) || !errors.Is(read, want) {
			t.Errorf("%s: %v; %v", key, found, read)
		}
	}
}

// TestClientPutsLargeObjectsInParts writes an object of several parts.
func TestClientPutsLargeObjectsInParts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := client(t, serve(t), "images", secret)
	c.single = partSize
	data := make([]byte, 2*partSize+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	if err := c.Put(t.Context(), "large", bytes.NewReader(data), int64(len(data)), Writing{SHA256: content.Sum(data)}); err != nil {
		t.Fatal(err)
	}
	o, err := c.Get(t.Context(), "large", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Body.Close()
	if got, err := io.ReadAll(o.Body); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes came back, %v", len(got), err)
	}
}

// stuck is content whose end cannot be read before wait has returned.
type stuck struct {
	io.ReaderAt
	from int64
	wait func()
	read atomic.Int64 // bytes
}

func (s *stuck) ReadAt(p []byte, off int64) (int, error) {
	if s.wait != nil && off+int64(len(p)) > s.from {
		s.wait()
		return 0, io.ErrUnexpectedEOF
	}
	s.read.Add(int64(len(p)))
	return s.ReaderAt.ReadAt(p, off)
}

// TestClientContinuesUploads interrupts the upload of a large object. The next one sends only the rest, and what nobody continues is deleted.
func TestClientContinuesUploads(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	addr, ctx := serve(t), t.Context()
	data := make([]byte, 2*partSize+17)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	interrupted := func(key string) *Client {
		c := client(t, addr, "images", secret)
		c.single = partSize
		body := &stuck{ReaderAt: bytes.NewReader(data), from: 2 * partSize, wait: func() {
			for range 6000 {
				if _, parts, err := c.unfinished(ctx, key); err != nil || len(parts) == 2 {
					return
				}
				time.Sleep(10 * time.Millisecond) // another process: only asking tells
			}
		}}
		if err := c.Put(ctx, key, body, int64(len(data)), Writing{}); err == nil {
			t.Error("the upload was not interrupted")
		}
		return c
	}
	interrupted("large")
	c := client(t, addr, "images", secret)
	c.single = partSize
	rest := &stuck{ReaderAt: bytes.NewReader(data)}
	if err := c.Put(ctx, "large", rest, int64(len(data)), Writing{}); err != nil || rest.read.Load() > partSize {
		t.Errorf("%d bytes were read to send the last 17: %v", rest.read.Load(), err)
	}
	o, err := c.Get(ctx, "large", 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer o.Body.Close()
	if got, err := io.ReadAll(o.Body); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes came back, %v", len(got), err)
	}

	c = interrupted("given up")
	for _, age := range []time.Duration{time.Hour, -time.Hour} {
		if err := c.DropUnfinished(ctx, "", time.Now().Add(-age)); err != nil {
			t.Error(err)
		}
		if id, _, err := c.unfinished(ctx, "given up"); err != nil || (id == "") != (age < 0) {
			t.Errorf("after %v the upload is %q, %v", age, id, err)
		}
	}
}
