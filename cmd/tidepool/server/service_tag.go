package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Tagged is the answer of POST /api/v1/tag.
type Tagged struct {
	Schema   int    `json:"schema"`
	Image    string `json:"image"` // with the tag
	Digest   string `json:"digest,omitempty"`
	Held     bool   `json:"held"`     // it does not follow its registry until it is released
	Released bool   `json:"released"` // it follows its registry again
}

// tag makes a tag stand for another stored digest, or releases it. In a cluster, the member that owns the tag does that.
func (w *imageService) tag(ctx context.Context, o admin.TagOrder) (any, error) {
	ref, places, err := w.Find(o.Image)
	if err != nil {
		return nil, err
	}
	at := places[0]
	if w.cluster != nil && !o.Here {
		if owners := w.cluster.claims.Order(at); len(owners) > 0 && owners[0] != w.cluster.name {
			o.Here = true
			return w.cluster.passOn(ctx, owners[0], "/api/v1/tag", o)
		}
	}
	if o.Tag == "" {
		if at.Tag == "" || !ref.Digest.IsZero() {
			return nil, fmt.Errorf("%q has no tag to release: write it as alpine:3", o.Image)
		}
		err := w.store.ReleaseContext(ctx, at)
		return Tagged{Schema: Schema, Image: at.String(), Released: true}, err
	}
	if at.Digest.IsZero() || !content.ValidTag(o.Tag) {
		return nil, errors.New("say which digest, and the tag for it, as in alpine@sha256:… and 3")
	}
	tag := content.Ref{Registry: at.Registry, Repo: at.Repo, Kind: content.KindManifest, Tag: o.Tag}
	desc, err := w.store.Retag(ctx, tag, at.Digest)
	return Tagged{Schema: Schema, Image: tag.String(), Digest: desc.Digest.String(), Held: !w.hosted(at.Registry)}, err
}
