// Package images tells operators what is stored: the images, the digests that their tags had, running downloads, and the inventory.
package images

import (
	"context"
	_ "embed"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
	"github.com/tidepool-oci/tidepool/proxy"
)

type service struct {
	feature.Base
	*feature.Host
	pulls recentPulls
}

//go:embed openapi.yaml
var description string

// New makes the feature.
func New(h *feature.Host, w *feature.Wiring) (feature.Feature, error) {
	s := &service{Host: h}
	if h.Config.Cluster.On() {
		w.Cache.PulledElsewhere = s.pulledElsewhere
	}
	return s, nil
}

// Start reads which images were pulled before the restart.
func (s *service) Start() error {
	s.pulls.load(s.ReadState(pullsFile))
	s.KeepState(pullsFile, func() []byte { return s.pulls.unsaved(s.Now(), s.Ends.Err() != nil) })
	return nil
}

func (s *service) Serve(l *feature.Live, r *feature.Routes) error {
	find, findImported := feature.Finder(l.Config), feature.ImportedFinder(l.Config)
	history := func(req *http.Request) (History, error) {
		image := req.URL.Query().Get("image")
		doc, err := s.history(find, image)
		if err != nil { // a registry that is not configured counts if it has this image, perhaps at another member
			if imported, e := s.history(findImported, image); e == nil && (s.Cluster != nil || len(imported.Places[0].Was) > 0) {
				return imported, nil
			}
		}
		return doc, err
	}
	r.Admin.Images = func(ctx context.Context, search string, most int) any { return s.images(ctx, search, most) }
	r.Handle("GET /api/v1/history", feature.Merged(s.Host, feature.AllMembers, history, s.mergeHistory))
	r.Handle("GET /api/v1/downloads", feature.Merged(s.Host, feature.ThisMember, s.downloads, mergeDownloads))
	r.Handle("GET /api/v1/inventory", s.inventory)
	r.Handle("GET "+ReplacedPath, feature.Merged(s.Host, feature.AllMembers, s.replaced, mergeReplaced))
	r.Handle("GET "+PulledPath, s.servePulled())
	r.Describe(description)
	r.Members.HandleFunc("GET "+memberImagesPath, s.answerImages)
	r.Members.Handle("POST "+memberPartsPath, shared.Answer(func(_ context.Context, q partsQuery) (partsAnswer, error) { return s.partsOf(q), nil }))
	r.ObserveUse(s.markPulled)
	r.ObserveUse(s.recordPull)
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
