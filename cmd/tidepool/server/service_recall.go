package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Recalled is the answer of POST /api/v1/recall.
type Recalled struct {
	Schema    int             `json:"schema"`
	DryRun    bool            `json:"dry_run"`          // nothing was changed
	Confirmed int             `json:"confirmed"`        // number of members that refuse the images now, this one too
	Silent    []string        `json:"silent,omitempty"` // members that have not confirmed it
	Images    []RecalledImage `json:"images"`

	Tags []cache.RecalledTag `json:"tags,omitempty"` // that stand for one of the images
}

// RecalledImage is an image that is recalled, or is not any more.
type RecalledImage struct {
	Image     string   `json:"image"`
	Digest    string   `json:"digest,omitempty"`
	Platforms []string `json:"platforms,omitempty"` // digests that are refused with it
	Known     bool     `json:"known"`               // it is known what belongs to the image
	Error     string   `json:"error,omitempty"`
}

// Recalls is the document GET /api/v1/recalls.
type Recalls struct {
	Schema int      `json:"schema"`
	Images []Recall `json:"images"`
	Undone []Recall `json:"undone,omitempty"` // recalls that were taken back, with the time of that
}

// Recall is an image that clients do not get.
type Recall struct {
	Image   string    `json:"image"`
	Digest  string    `json:"digest"`
	Because string    `json:"because"`
	At      time.Time `json:"recalled"`
	By      string    `json:"by,omitempty"`
}

// recalls lists the recalled images.
func (r *Server) recalls() any {
	doc := Recalls{Schema: Schema, Images: []Recall{}}
	for _, x := range r.store.Recalls() {
		list := &doc.Images
		if x.Undone {
			list = &doc.Undone
		}
		*list = append(*list, Recall{x.Image, x.Digest, x.Reason, x.At.UTC(), x.By})
	}
	return doc
}

// learnTimeout limits the request to a registry for the manifest of a recalled image that no member has.
const learnTimeout = 1500 * time.Millisecond

type findImage = func(text string) (ref content.Ref, places []content.Ref, err error)

// recallBy returns what recalls images, or takes that back.
func (r *Server) recallBy(find findImage) func(context.Context, admin.RecallOrder) (any, error) {
	return func(ctx context.Context, o admin.RecallOrder) (any, error) {
		o.Because = strings.TrimSpace(content.OneLine(o.Because))
		switch {
		case len(o.Images) == 0:
			return nil, errors.New("say which images, with their digests, as in alpine@sha256:…")
		case o.Because == "" && !o.Undo:
			return nil, errors.New("say why: clients see the reason when they are refused")
		}
		answer := Recalled{Schema: Schema, DryRun: o.DryRun, Images: make([]RecalledImage, len(o.Images))}
		var records []cache.Recall
		known, places := map[string]cache.Recall{}, map[string]content.Ref{} // by their digests
		for _, x := range r.store.Recalls() {
			known[x.Digest] = x
		}
		for i, text := range o.Images {
			record, place, err := r.recallOf(ctx, find, text, o, known)
			answer.Images[i] = RecalledImage{Image: cmp.Or(record.Image, text), Digest: record.Digest}
			if err != nil {
				answer.Images[i].Error = err.Error()
				continue
			}
			records, places[record.Digest] = append(records, record), place
		}
		if len(records) == 0 {
			return answer, nil
		}
		all, err := r.spreadRecalls(ctx, records, places, o.DryRun)
		if err != nil {
			return nil, err
		}
		answer.Silent, answer.Confirmed, answer.Tags = all.silent, all.confirmed, all.tags
		for _, x := range all.records {
			known[x.Digest] = x
		}
		for i := range answer.Images {
			answer.Images[i].describe(known)
		}
		return answer, nil
	}
}

// recallOf returns the new record for an image, and where the image may be.
func (r *Server) recallOf(ctx context.Context, find findImage, text string, o admin.RecallOrder, known map[string]cache.Recall) (x cache.Recall,
	place content.Ref, err error) {
	ref, places, err := find(text)
	if err != nil {
		return x, place, err
	}
	if ref.Digest.IsZero() {
		return x, place, fmt.Errorf("say which digest: tidepool history %s shows those that the tag had", ref)
	}
	x = cache.Recall{Digest: ref.Digest.String(), Image: ref.String(), Reason: o.Because, By: operatorOf(ctx), At: r.environment.Now().UTC(),
		Undone: o.Undo}
	old, there := known[x.Digest]
	if there && !x.At.After(old.At) {
		x.At = old.At.Add(1) // another member's clock is ahead
	}
	if o.Undo && (!there || old.Undone) {
		return x, place, errors.New("it is not recalled: tidepool recall lists what is")
	}
	return x, places[0], nil
}

// describe adds what is known of the image.
func (i *RecalledImage) describe(known map[string]cache.Recall) {
	if i.Error == "" {
		x := known[i.Digest]
		i.Known, i.Platforms = len(x.Manifests)+len(x.Blobs) > 0, x.Platforms()
	}
}
