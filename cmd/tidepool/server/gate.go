package server

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// gatedSource holds back the cache's requests while the server starts. The cache begins its background work as soon as it is opened, but
// features wrap its source, and they start later.
type gatedSource struct {
	source     content.Source
	opened     chan struct{}
	hasStarted bool // valid once opened is closed
}

func newGatedSource(source content.Source) *gatedSource {
	return &gatedSource{source: source, opened: make(chan struct{})}
}

// open releases the requests. They fail if the server has not started.
func (g *gatedSource) open(hasStarted bool) {
	g.hasStarted = hasStarted
	close(g.opened)
}

func (g *gatedSource) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if <-g.opened; !g.hasStarted {
		return content.Answer{}, content.ErrClosed
	}
	return g.source.Resolve(ctx, ref, want)
}

func (g *gatedSource) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if <-g.opened; !g.hasStarted {
		return content.Answer{}, content.ErrClosed
	}
	return g.source.Open(ctx, ref, want)
}
