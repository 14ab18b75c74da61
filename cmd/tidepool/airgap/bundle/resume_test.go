package bundle_test

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// line is a connection to a registry that breaks after a number of bytes.
type line struct {
	*httptest.Server
	sent, left atomic.Int64
	broken     atomic.Pointer[context.CancelFunc] // called when it breaks
}

func newLine(t *testing.T, to string) *line {
	t.Helper()
	target, err := url.Parse(to)
	must(t, err)
	l := &line{}
	l.Server = httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // which the registry puts into addresses of uploads
			if r.Out.Body != nil {
				r.Out.Body = &sending{r.Out.Body, l}
			}
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	})
	t.Cleanup(l.Close)
	return l
}

type sending struct {
	io.ReadCloser
	*line
}

func (s *sending) Read(b []byte) (int, error) {
	n, err := s.ReadCloser.Read(b)
	s.sent.Add(int64(n))
	if s.left.Add(-int64(n)) < 0 {
		(*s.broken.Load())()
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// offline starts a tidepool that is a site without a connection. It takes pushes by way of a proxy too.
func offline(t *testing.T) (url string) {
	t.Helper()
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("access: {open: true}\n"), Flags: map[string][]string{
		"listen": {"127.0.0.1:0"}, "admin": {"off"}, "data": {t.TempDir()}, "disk": {"2GiB"}, "offline": {"true"},
	}})
	must(t, err)
	s, err := server.Start(t.Context(), loaded.Config, zap.NewNop(), server.Environment{})
	must(t, err)
	t.Cleanup(func() { _ = s.Stop(context.WithoutCancel(t.Context())) })
	return "http://" + s.Addr.String()
}

// TestImportInterrupted ends an import again and again in the middle of a large layer. It goes on each time, and the tag is
// there only at the end.
func TestImportInterrupted(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	const size, piece = 70 << 20, 16 << 20
	o := origintest.New()
	const app = "docker.io/library/app"
	o.PutImage(app, "1", origintest.Spec{Layers: []origintest.Layer{{Size: size, Form: origintest.Raw}, {Size: 10 << 10}}})
	file := filepath.Join(t.TempDir(), "site.tar")
	export(t, o, bundle.Output{File: file}, bundle.Request{}, app+":1")
	b, err := bundle.Open(file, nil)
	must(t, err)
	defer b.Close()

	registry := offline(t)
	l := newLine(t, registry)
	r := rand.New(rand.NewPCG(1, 1))
	sessions := bundle.Sessions(t.TempDir())
	breaks := int64(0)
	for done := false; !done; breaks++ {
		ctx, cancel := context.WithCancel(t.Context())
		l.broken.Store(&cancel)
		l.left.Store(piece + r.Int64N(2*piece))
		im := &bundle.Importer{To: registries(t, l.URL, true), From: []bundle.Archive{b}, Sessions: sessions}
		im.Run(ctx, func(r bundle.Result) { done = r.Err == nil })
		cancel()
		resp, err := http.Head(registry + "/v2/" + app + "/manifests/1")
		must(t, err)
		must(t, resp.Body.Close())
		if there := resp.StatusCode == http.StatusOK; there != done || breaks > 20 {
			t.Fatalf("after %d breaks: done: %v, and the tag is there: %v", breaks, done, there)
		}
	}
	if sent := l.sent.Load(); breaks < 3 || sent > size+breaks*piece+1<<20 {
		t.Errorf("%d bytes were sent in %d runs", sent, breaks)
	}
	if left, err := filepath.Glob(filepath.Join(string(sessions), "*")); err != nil || len(left) > 0 {
		t.Errorf("%v %v", left, err)
	}
}
