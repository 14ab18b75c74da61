package server

import (
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
)

// inventory writes which blobs are pinned or were pushed.
func (r *Server) inventory(w io.Writer) error { return r.ownInventory().Write(w, time.Now()) }

// ownInventory returns the blobs that are pinned or were pushed. What is only cached may be evicted before an export that left it
// out has arrived.
func (r *Server) ownInventory() *bundle.Inventory {
	v := &bundle.Inventory{Servers: ownID(r.cfg.Data)}
	for _, p := range r.store.Pins() {
		if p.Owner == cache.UnusedOwner || p.Ref.Registry == content.ListsRegistry {
			continue // it goes soon, or is no image
		}
		for _, x := range p.Parts {
			if x.Ref.Kind == content.KindBlob && r.store.Holds(x.Digest) {
				v.Add(x.Digest, x.Ref.Registry+"/"+x.Ref.Repo)
			}
		}
	}
	return v
}
