// Package feature says what a feature of the server is, and what it gets. A feature has its state, its files, its routes, and what it
// answers to other members. Each package below this one has a feature, or several related ones, and imports neither the server nor the others.
package feature

import (
	"context"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/openapi"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Feature is one feature at one server. The server makes it by its New, then opens the cache, calls Start, and calls Serve for each
// configuration.
type Feature interface {
	// Start opens the feature's files and begins its work. Host has all its parts now.
	Start() error
	// Serve adds the feature's routes and its work for a configuration. After an error that configuration is not used, so Serve must
	// change nothing itself: see Routes.Begin.
	Serve(*Live, *Routes) error
	// Status returns the feature's part of GET /api/v1/status; nil: it has none.
	Status(context.Context) any
	// Health returns its checks for /healthz. Anyone may read them, and probes call it often, so it asks no other member.
	Health() []admin.Check
}

// LocalStatus marks a feature whose Status asks no other member, and may show critical problems that only this member knows.
type LocalStatus interface{ StatusIsLocal() }

// New makes a feature, and adds to w what it wants to be told and asked. Host has no Store, Cluster and Lists yet.
type New func(h *Host, w *Wiring) (Feature, error)

// Wiring is what features can change before the cache is opened.
type Wiring struct {
	Cache  cache.Options
	Source content.Source     // has what neither the cache nor another member has; its calls wait until all features have started
	Copies []cache.DeltaPlace // have layers that a registry has sent before
}

// OnUnpushed has do called when pushed content was deleted, beside what other features do then.
func (w *Wiring) OnUnpushed(do func(cache.Pin)) {
	before := w.Cache.Unpushed
	w.Cache.Unpushed = func(p cache.Pin) {
		if before != nil {
			before(p)
		}
		do(p)
	}
}

// Base does nothing. A feature embeds it in place of the methods that it does not need.
type Base struct{}

func (Base) Start() error               { return nil }
func (Base) Serve(*Live, *Routes) error { return nil }
func (Base) Status(context.Context) any { return nil }
func (Base) Health() []admin.Check      { return nil }

// Routes are the handlers and the work of one configuration. Features add theirs.
type Routes struct {
	Proxy   *proxy.Handler // the distribution API
	Admin   *admin.Handler // the admin API, which other members ask too
	Members *http.ServeMux // what only other members ask

	// All requests of clients and of operators go through these. Features may wrap them.
	Clients, Operators http.Handler

	Observers           // of clients' requests
	Forwarded Observers // of the requests that other members forward, and which those members have shown to their own Observers

	Descriptions []openapi.Part          // parts of the admin API's description, see Describe
	Begins       []func()                // are called when the configuration is put in force
	Work         []func(context.Context) // runs while it is in force
}

// Handle adds a route to the admin API.
func (r *Routes) Handle(pattern string, h http.HandlerFunc) { r.Admin.Paths[pattern] = h }

// Describe adds paths and schemas to the OpenAPI description of the admin API. types are values of the types that the YAML refers to.
func (r *Routes) Describe(yaml string, types ...any) {
	r.Descriptions = append(r.Descriptions, openapi.Part{YAML: yaml, Types: types})
}

// Begin has do called when the configuration is put in force, before its first request.
func (r *Routes) Begin(do func()) { r.Begins = append(r.Begins, do) }

// Go runs work while the configuration is in force. That of the configuration before it has ended by then.
func (r *Routes) Go(work func(context.Context)) { r.Work = append(r.Work, work) }

// Schema is the version of all documents of the admin API.
const Schema = 1

// SourceOf is a Source that asks the one that it returns for a registry.
type SourceOf func(registry string) content.Source

func (of SourceOf) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return of(ref.Registry).Resolve(ctx, ref, want)
}

func (of SourceOf) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	return of(ref.Registry).Open(ctx, ref, want)
}
