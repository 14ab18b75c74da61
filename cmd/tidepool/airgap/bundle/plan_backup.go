package bundle

import (
	"cmp"
	"context"
	"encoding/json"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Backup is what a backup has besides its images.
type Backup struct {
	Catalog  json.RawMessage // see List.Backup
	Complete bool            // it has decisions, without which its images must not be served
	Pinned   []cache.Pin     // their parts are stored as objects that only the catalog names
}

func (b *Backup) isComplete() bool { return b != nil && b.Complete }

// addPinned adds the parts of each pin, if the source has all of them.
func (p *Plan) addPinned(ctx context.Context) {
	if p.request.Backup == nil {
		return
	}
	for _, pin := range p.request.Backup.Pinned {
		if err := p.findParts(ctx, pin); err != nil {
			p.LeftOut = append(p.LeftOut, LeftOut{pin.Ref.String(), "its pin or rollback is included without the content: " + err.Error()})
			continue
		}
		for _, x := range pin.Parts {
			if p.list(Object{Digest: x.Digest, Size: x.Size}) {
				p.origin[x.Digest] = x.Content()
			}
		}
	}
}

func (p *Plan) findParts(ctx context.Context, pin cache.Pin) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(planBlobs)
	for _, x := range pin.Parts {
		g.Go(func() error {
			_, err := p.request.Source.Resolve(ctx, x.Content(), content.Whole)
			return cmp.Or(p.lost[x.Digest], err)
		})
	}
	return g.Wait()
}
