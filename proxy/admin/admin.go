// Package admin serves the admin API on a second listener: health, metrics, status and operations on images. Monitoring
// systems need only a part of it, which can be served on a third listener.
//
// Responses contain no secrets, and most identify clients only by their network. Changes need a request that another site cannot make a
// browser send. They do not edit the configuration, so a restart undoes switches such as offline mode.
package admin

import (
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/proxy/admin/page"
)

// Check is the result of one health check.
type Check struct {
	Name string
	Err  error  // nil: healthy
	Note string // more details, shown with ?verbose
	Mild bool   // clients are not affected; the error is shown, but does not make /healthz fail
}

// Build has the version of the running program.
type Build struct {
	Version  string `json:"version"`
	Revision string `json:"revision,omitempty"`
	Go       string `json:"go"`
	Sigstore bool   `json:"sigstore,omitempty"` // it checks signatures by issuer and subject
}

type buildInfo struct {
	Schema int `json:"schema"`
	Build
}

// openapi describes the API (OpenAPI 3).
//
//go:embed openapi.yaml
var openapi string

// OpenAPI returns the description of the API. The tidepool server adds its features' routes, and generates the schemas that have an x-type.
func OpenAPI() string { return openapi }

// Handler serves the admin API.
type Handler struct {
	Ready   func() error   // returns nil if clients may be sent here
	Health  func() []Check // in the order of the output
	Offline Offline        // switches offline mode
	Warmer  Warmer
	// Setup lists the commands that configure clients on other machines, as JSON.
	Setup func() any
	// Images returns the stored images whose names contain a text, sorted by name and most of them at most, as JSON.
	Images func(ctx context.Context, search string, most int) any
	// OwnName reports whether a web page of another site cannot have made a request to this host name. Browsers may send
	// orders only then, or by address. Optional.
	OwnName func(r *http.Request) bool
	// Ring returns the members and, if what is a digest or an image, its owners, as JSON. It returns an error if what
	// is neither of them nor empty, or if there is no cluster.
	Ring func(ctx context.Context, what string) (any, error)
	// Lost has the members go on without a missing one, and returns them as JSON.
	Lost     func(ctx context.Context, o LostOrder) (any, error)
	Metrics  http.Handler
	LogLevel LogLevel
	Status   func(context.Context) any // status of all components, as JSON
	Build    Build

	// Paths has more handlers, by http.ServeMux pattern. They replace the built-in ones, and are guarded like them.
	Paths map[string]http.HandlerFunc
	// OfflineOfAll returns the document of offline mode, in place of this server's own. order is nil if nothing was changed. Optional.
	OfflineOfAll func(r *http.Request, order any) any
}

// Routes returns the handler for all paths.
func (h Handler) Routes() http.Handler {
	mux, paths := http.NewServeMux(), h.paths()
	maps.Copy(paths, h.Paths)
	for pattern, serve := range paths {
		mux.HandleFunc(pattern, h.guarded(serve))
	}
	page.Routes(mux)
	return uncached(mux)
}

// uncached keeps a cache in front of the listener from serving old state, or an operator's response to somebody else.
func uncached(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// monitoring are the patterns of paths that monitoring systems and load balancers need.
var monitoring = []string{"GET /livez", "GET /readyz", "GET /healthz", "GET /metrics"}

// ForMonitoring reports whether a request is for one of the paths in monitoring.
func ForMonitoring(r *http.Request) bool {
	return slices.Contains(monitoring, strings.Replace(r.Method, http.MethodHead, http.MethodGet, 1)+" "+r.URL.Path)
}

// MonitoringRoutes returns the handler for the paths in monitoring. They change nothing, so they can be open to the
// network.
func (h Handler) MonitoringRoutes() http.Handler {
	mux, all := http.NewServeMux(), h.paths()
	for _, pattern := range monitoring {
		mux.HandleFunc(pattern, h.guarded(all[pattern]))
	}
	return uncached(mux)
}

// paths returns the handlers by http.ServeMux pattern. A test compares them with openapi.yaml.
func (h Handler) paths() map[string]http.HandlerFunc {
	return map[string]http.HandlerFunc{
		"GET /livez":                     h.live,
		"GET /readyz":                    h.ready,
		"GET /healthz":                   h.healthy,
		"GET /metrics":                   h.Metrics.ServeHTTP,
		"GET /api/openapi.yaml":          describe,
		"GET /api/v1/status/buildinfo":   show(func() any { return buildInfo{1, h.Build} }),
		"GET /api/v1/status":             Answered(0, func(r *http.Request) (any, error) { return h.Status(r.Context()), nil }),
		"GET /api/v1/offline":            h.showOffline,
		"PUT /api/v1/offline":            h.setOffline,
		"PUT /api/v1/offline/{upstream}": h.setOffline,
		"POST /api/v1/warm":              h.warm,
		"GET /api/v1/ring": Answered(http.StatusNotFound, func(r *http.Request) (any, error) {
			q := r.URL.Query()
			return h.Ring(r.Context(), cmp.Or(q.Get("digest"), q.Get("image")))
		}),
		"GET /api/v1/setup":           show(h.Setup),
		"GET /api/v1/images":          h.images,
		"GET /api/v1/log":             h.logLevel,
		"PUT /api/v1/log":             h.setLogLevel,
		"GET /api/v1/profiles/{name}": h.profile,
		"POST /api/v1/unpin":          Ordered(func(ctx context.Context, o unpinOrder) (any, error) { return h.Warmer.Unpin(ctx, o.Images), nil }),
		"POST /api/v1/purge":          Ordered(func(ctx context.Context, o PurgeOrder) (any, error) { return h.Warmer.Purge(ctx, o) }),
		"POST /api/v1/lost":           Ordered(h.Lost),
	}
}

// live responds that the process works. It does not check anything that a restart would not improve.
func (h Handler) live(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok\n") }

func describe(w http.ResponseWriter, _ *http.Request) {
	writeAs(w, http.StatusOK, "application/yaml", openapi) // RFC 9512
}

// ready responds whether clients should be sent here.
func (h Handler) ready(w http.ResponseWriter, _ *http.Request) {
	if err := h.Ready(); err != nil {
		writeText(w, http.StatusServiceUnavailable, err.Error()+"\n")
		return
	}
	writeText(w, http.StatusOK, "ok\n")
}

// healthy lists the failed checks; with ?verbose, all checks. Clients may still be served if one has failed.
func (h Handler) healthy(w http.ResponseWriter, r *http.Request) {
	status := http.StatusOK
	verbose := r.URL.Query().Has("verbose")
	var lines strings.Builder
	for _, c := range h.Health() {
		mark := "[+] "
		switch {
		case c.Err != nil && c.Mild:
			mark = "[~] "
		case c.Err != nil:
			mark, status = "[-] ", http.StatusServiceUnavailable
		}
		state := "ok"
		if c.Err != nil {
			state = c.Err.Error()
		}
		if c.Note != "" && verbose {
			state += " (" + c.Note + ")"
		}
		if c.Err != nil || verbose {
			fmt.Fprintf(&lines, "%s%s: %s\n", mark, c.Name, state)
		}
	}
	if lines.Len() == 0 {
		lines.WriteString("ok\n")
	}
	writeText(w, status, lines.String())
}

// Answered returns a handler that responds with a document or, with the status, an error.
func Answered[D any](status int, document func(*http.Request) (D, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		doc, err := document(r)
		respond(w, doc, err, status)
	}
}

// show returns a handler that responds with a document.
func show(document func() any) http.HandlerFunc {
	return Answered(0, func(*http.Request) (any, error) { return document(), nil })
}

// maxImages is the length of the longest list of images.
const maxImages = 10_000

// images responds with the stored images, or with those whose names contain ?search=; ?limit= of them at most.
func (h Handler) images(w http.ResponseWriter, r *http.Request) {
	q, most := r.URL.Query(), maxImages
	if q.Has("limit") {
		n, err := strconv.Atoi(q.Get("limit"))
		if err != nil || n < 1 || n > maxImages {
			writeError(w, http.StatusBadRequest, fmt.Errorf("limit is %q: write a number from 1 to %d", q.Get("limit"), maxImages))
			return
		}
		most = n
	}
	writeJSON(w, http.StatusOK, h.Images(r.Context(), q.Get("search"), most))
}

// respond sends doc or, with the status, err.
func respond(w http.ResponseWriter, doc any, err error, status int) {
	if err != nil {
		writeError(w, status, err)
		return
	}
	writeJSON(w, http.StatusOK, doc)
}

func writeJSON(w http.ResponseWriter, status int, doc any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(doc) // an error means that the client left
}

func writeText(w http.ResponseWriter, status int, text string) {
	writeAs(w, status, "text/plain; charset=utf-8", text)
}

func writeAs(w http.ResponseWriter, status int, form, text string) {
	w.Header().Set("Content-Type", form)
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text)) // an error means that the client left
}
