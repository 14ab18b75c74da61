package habits

import (
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Registry is a registry on the Internet of this package. Like most, it requires a token for everything.
type Registry struct {
	*origintest.Origin
	Host string

	handler             http.Handler
	handshakeDelay      time.Duration
	isHTTP1             bool
	hasSilentNameserver bool
	deadAddresses       int // of eight

	connections sync.Map // each *connection that has carried a request to it
}

// alias returns another host name, which leads to the same Origin.
func (r *Registry) alias(name string) string { return name + "--" + r.Host }

// insideAlias is the alias that has a private address.
const insideAlias = "inside"

// intercept gives handle the requests whose path contains part.
func (r *Registry) intercept(part string, handle func(w http.ResponseWriter, req *http.Request, next http.Handler)) {
	next := r.handler
	r.handler = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if strings.Contains(req.URL.Path, part) {
			handle(w, req, next)
		} else {
			next.ServeHTTP(w, req)
		}
	})
}

// redirect sends requests where to says, unless that is "".
func (r *Registry) redirect(part string, status int, to func(*http.Request) string) {
	r.intercept(part, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		if location := to(req); location != "" {
			http.Redirect(w, req, location, status)
		} else {
			next.ServeHTTP(w, req)
		}
	})
}

func (r *Registry) changeResponses(part string, change func(req *http.Request, header http.Header, status *int)) {
	r.intercept(part, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		next.ServeHTTP(&changingWriter{w, func(status *int) { change(req, w.Header(), status) }}, req)
	})
}

type changingWriter struct {
	http.ResponseWriter
	change func(status *int)
}

func (w *changingWriter) WriteHeader(status int) {
	w.change(&status)
	w.ResponseWriter.WriteHeader(status)
}

func (w *changingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// pauseBodies makes each longer body pause after so many bytes, as one does that passes through a virus scanner.
func (r *Registry) pauseBodies(part string, after int) {
	r.intercept(part, func(w http.ResponseWriter, req *http.Request, next http.Handler) {
		next.ServeHTTP(&pausingWriter{w, req, after}, req)
	})
}

type pausingWriter struct {
	http.ResponseWriter
	request *http.Request
	left    int // bytes before the pause; negative after it
}

func (w *pausingWriter) Write(p []byte) (int, error) {
	before := w.left
	w.left -= len(p)
	if before < 0 || w.left >= 0 {
		return w.ResponseWriter.Write(p)
	}
	n, _ := w.ResponseWriter.Write(p[:before]) // a failure shows again below
	_ = http.NewResponseController(w.ResponseWriter).Flush()
	if err := system.Sleep(w.request.Context(), delay); err != nil {
		return n, err
	}
	more, err := w.ResponseWriter.Write(p[before:])
	return n + more, err
}

// silenceConnections makes the open connections swallow everything, as a NAT gateway does after a restart. New ones work.
func (r *Registry) silenceConnections() {
	for c := range r.connections.Range {
		c.(*connection).isSilent.Store(true)
	}
}

// Publish adds an image with three layers, which no other seed shares.
func (r *Registry) Publish(repo, tag string, seed uint64) *origintest.Image {
	layers := []origintest.Layer{{Size: 8 << 10}, {Size: 8 << 10}, {Size: 8 << 10}}
	return r.PutImage(repo, tag, origintest.Spec{Seed: seed, Layers: layers, Docker: true})
}
