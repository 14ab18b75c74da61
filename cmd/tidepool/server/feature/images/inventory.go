package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
)

// SilentMembers begins the first line of an inventory that lacks what some members have. Their names follow.
const SilentMembers = "# These members did not answer, so what they have is not listed: "

// inventory answers with the blobs that are pinned or were pushed.
func (s *service) inventory(w http.ResponseWriter, req *http.Request) {
	all := s.ownInventory()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if s.IsAboutAll(req.Context(), feature.ThisMember) {
		if silent := s.addInventories(req, all); len(silent) > 0 {
			fmt.Fprintln(w, SilentMembers+strings.Join(silent, ", "))
		}
	}
	_ = all.Write(w, time.Now()) // an error means that the client left
}

// addInventories adds those of the other members. Each may be large, so none is kept until all have answered.
func (s *service) addInventories(req *http.Request, all *bundle.Inventory) (silent []string) {
	var mu sync.Mutex
	return s.Cluster.Each(req.Context(), s.Timing.MemberTimeout, func(ctx context.Context, member string) error {
		answer, err := s.Cluster.Request(ctx, member, http.MethodGet, feature.PathHere(req), nil)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(io.LimitReader(answer, node.MaxAnswer))
		if err := errors.Join(err, answer.Close()); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		return all.Read(bytes.NewReader(text))
	})
}

// ownInventory returns the blobs that are pinned or were pushed. What is only cached may be evicted before an export that left it
// out has arrived.
func (s *service) ownInventory() *bundle.Inventory {
	v := &bundle.Inventory{Servers: s.IDs()}
	for _, p := range s.Store.Pins() {
		if p.Owner == cache.UnusedOwner || p.Ref.Registry == content.ListsRegistry {
			continue // it goes soon, or is no image
		}
		for _, x := range p.Parts {
			if x.Ref.Kind == content.KindBlob && s.Store.Holds(x.Digest) {
				v.Add(x.Digest, x.Ref.Registry+"/"+x.Ref.Repo)
			}
		}
	}
	return v
}
