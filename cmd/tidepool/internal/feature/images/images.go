// Package images tells operators what is stored: the images, the digests that their tags had, running downloads, and the inventory.
package images

import (
	"context"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
	"github.com/tidepool-oci/tidepool/proxy"
)

type service struct {
	feature.Base
	*feature.Host
}

// New makes the feature.
func New(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	if h.Config.Cluster.On() {
		w.Cache.PulledElsewhere = s.pulledElsewhere
	}
	return s, nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	find := feature.Finder(l.Config)
	history := func(req *http.Request) (History, error) { return s.history(find, req.URL.Query().Get("image")) }
	r.Admin.Images = func(ctx context.Context, search string, most int) any { return s.images(ctx, search, most) }
	r.Handle("GET /api/v1/history", feature.Merged(s.Host, feature.AllMembers, history, s.mergeHistory))
	r.Handle("GET /api/v1/downloads", feature.Merged(s.Host, feature.ThisMember, s.downloads, mergeDownloads))
	r.Handle("GET /api/v1/inventory", s.inventory)
	r.Members.HandleFunc("GET "+memberImagesPath, s.answerImages)
	r.Members.Handle("POST "+memberPartsPath, shared.Answer(func(_ context.Context, q partsQuery) (partsAnswer, error) { return s.partsOf(q), nil }))
	r.Observe(s.markPulled)
	return nil
}

// markPulled records when a client has pulled a tag. A command may only look at it: tidepool delete does so with all tags of a repository.
func (s *service) markPulled(x proxy.Exchange) {
	if x.Ref.Tag == "" || x.Ref.Kind != content.KindManifest || x.Status != http.StatusOK {
		return
	}
	if x.Request.Method != http.MethodHead || len(x.Request.Header[content.RevalidateHeader]) == 0 {
		s.Store.MarkPulled(x.Ref)
	}
}
