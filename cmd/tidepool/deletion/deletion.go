// Package deletion decides what goes when pushed images or tags are deleted, and deletes that. The commands and the web UI share it.
package deletion

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Registry is where the images are.
type Registry interface {
	content.Source
	DeleteManifest(ctx context.Context, ref content.Ref) error
}

// Plan is what delete prints as JSON.
type Plan struct {
	Schema int        `json:"schema"`
	DryRun bool       `json:"dry_run"` // nothing was deleted
	Images []Deletion `json:"images"`
}

// Deletion is a pushed image, or some of its tags.
type Deletion struct {
	Image    string   `json:"image"` // the repository
	Digest   string   `json:"digest,omitempty"`
	Tags     []string `json:"tags"`               // that are deleted
	Kept     []string `json:"kept,omitempty"`     // other tags of the image, for which it stays
	Attached int      `json:"attached"`           // signatures, attestations and SBOMs that are deleted with it
	Recalled bool     `json:"recalled,omitempty"` // only the tag is deleted: nobody gets the image, so its digest is not known
	Pinned   bool     `json:"pinned,omitempty"`   // it is served until tidepool unpin all the same
	Part     bool     `json:"part,omitempty"`     // only the tags are deleted: another image needs this one
	Error    string   `json:"error,omitempty"`

	Ref         content.Ref   `json:"-"` // with the digest
	Attachments []content.Ref `json:"-"`

	hasUnnamedTags bool // some of Tags are deleted only because the image's digest was given
}

const (
	usePurge    = "it is a cached copy of an upstream image: use tidepool purge to remove it"
	NoSuchImage = "there is no such image"
)

// NewPlan finds out what has to be deleted, by image.
func NewPlan(ctx context.Context, src content.Source, refs []content.Ref) *Plan {
	ctx = content.WithAsking(ctx) // another server with the same bucket may have moved a tag
	plan := &Plan{Schema: 1, Images: []Deletion{}}
	tags := map[content.Ref]map[string]content.Digest{} // by repository
	tagsOf := map[content.Ref][]string{}                // by image
	planned := map[content.Ref]int{}                    // the images' positions in the plan
	for _, ref := range refs {
		repo := ref.Repository()
		all, err := tags[repo], error(nil)
		if all == nil {
			all, err = DigestsOfTags(ctx, src, repo)
			tags[repo] = all
			for tag, d := range all {
				tagsOf[repo.At(d)] = append(tagsOf[repo.At(d)], tag)
			}
		}
		at := repo.At(ref.Digest)
		if ref.Tag != "" {
			at.Digest = all[ref.Tag]
		}
		if _, known := all[ref.Tag]; err == nil && known && at.Digest.IsZero() {
			plan.Images = append(plan.Images, Deletion{Image: repo.Registry + "/" + repo.Repo, Tags: []string{ref.Tag},
				Recalled: true, Ref: repo})
			continue
		}
		if err == nil && (at.Digest.IsZero() || ref.Tag == "" && !isStored(ctx, src, ref)) {
			err = errors.New(NoSuchImage)
		}
		if err != nil {
			plan.Images = append(plan.Images, Deletion{Image: ref.String(), Tags: []string{}, Error: err.Error()})
			continue
		}
		if _, ok := planned[at]; !ok {
			planned[at] = len(plan.Images)
			plan.Images = append(plan.Images, Deletion{Image: at.Registry + "/" + at.Repo, Digest: at.Digest.String(), Ref: at})
		}
		x := &plan.Images[planned[at]]
		x.Tags = append(x.Tags, ref.Tag) // empty: all of them
	}
	for i := range plan.Images {
		if x := &plan.Images[i]; x.Error == "" && !x.Recalled {
			x.complete(ctx, src, tagsOf[x.Ref], tags[x.Ref.Repository()])
		}
	}
	return plan
}

// AddCached adds images that cannot be deleted, because they are only cached.
func (p *Plan) AddCached(refs []content.Ref) {
	for _, ref := range refs {
		p.Images = append(p.Images, Deletion{Image: ref.String(), Tags: []string{}, Error: usePurge})
	}
}

// IsEmpty reports whether nothing can be deleted, so that there is nothing to confirm.
func (p *Plan) IsEmpty() bool {
	return !slices.ContainsFunc(p.Images, func(x Deletion) bool { return x.Error == "" })
}

// complete decides which of the image's own tags stay, and adds what belongs to it. all are the digests of the repository's tags.
func (x *Deletion) complete(ctx context.Context, src content.Source, own []string, all map[string]content.Digest) {
	named := slices.Sorted(slices.Values(x.Tags))
	x.Tags = []string{}
	for _, tag := range slices.Sorted(slices.Values(own)) {
		if _, isNamed := slices.BinarySearch(named, tag); isNamed || named[0] == "" {
			x.Tags = append(x.Tags, tag)
			x.hasUnnamedTags = x.hasUnnamedTags || !isNamed
		} else {
			x.Kept = append(x.Kept, tag)
		}
	}
	if len(x.Kept) > 0 {
		return
	}
	for _, tag := range content.AttachedTags(x.Ref.Digest) {
		if _, there := all[tag]; there {
			x.Attachments = append(x.Attachments, x.Ref.Tagged(tag), x.Ref.At(all[tag]))
			x.Attached++
		}
	}
	if _, text, err := content.ReadAll(ctx, src, x.Ref.Referrers(x.Ref.Digest), content.MaxList); err == nil {
		list, _ := content.ReadManifest(text) // an unreadable list has none
		for _, referrer := range list.Manifests {
			x.Attachments = append(x.Attachments, x.Ref.At(referrer.Digest))
			x.Attached++
		}
	}
}

// DigestsOfTags returns the digests of all tags of a repository, zero for a recalled image. It returns none if one of them is not known,
// because the image of that tag might be taken for unused.
func DigestsOfTags(ctx context.Context, src content.Source, repo content.Ref) (map[string]content.Digest, error) {
	list, err := content.ReadTagList(ctx, src, repo)
	if err != nil && !errors.Is(err, content.ErrNotFound) { // images may be there by their digests only
		return nil, err
	}
	all := map[string]content.Digest{}
	var names []content.Ref
	for _, tag := range list.Tags {
		if d := list.Digests[tag]; !d.IsZero() {
			all[tag] = d
		} else {
			names = append(names, repo.Tagged(tag))
		}
	}
	isRecalled := func(err error) bool { return errors.Is(err, content.ErrRecalled) }
	found, err := airgap.Digests(ctx, src, names, isRecalled)
	if err != nil {
		return nil, err
	}
	for name, d := range found {
		all[name.Tag] = d
	}
	return all, nil
}

// Exists reports whether src has ref.
func Exists(ctx context.Context, src content.Source, ref content.Ref) bool {
	_, err := src.Resolve(ctx, ref, content.Whole)
	return err == nil
}

// isStored is Exists for an image that may be recalled.
func isStored(ctx context.Context, src content.Source, ref content.Ref) bool {
	_, err := src.Resolve(ctx, ref, content.Whole)
	return err == nil || errors.Is(err, content.ErrRecalled)
}

// CarryOut deletes what the plan has.
func (p *Plan) CarryOut(ctx context.Context, src Registry) {
	var refused []*Deletion
	for i := range p.Images {
		x := &p.Images[i]
		switch {
		case x.Error != "":
		case len(x.Kept) > 0 || x.Recalled:
			x.Failed(x.deleteTags(ctx, src))
		default:
			err := x.deleteImage(ctx, src)
			if errors.Is(err, content.ErrDenied) {
				refused = append(refused, x)
				continue
			}
			x.Failed(err)
		}
	}
	for _, x := range refused { // an index that needs it may be gone now
		err := x.deleteImage(ctx, src)
		// An index that stays needs the image, but not its tags. Those that nobody has named stay too: the image may only stand in for theirs.
		if errors.Is(err, content.ErrDenied) && len(x.Tags) > 0 && !x.hasUnnamedTags {
			err = x.deleteTags(ctx, src)
			x.Part = err == nil
		}
		x.Failed(err)
	}
}

// deleteImage also succeeds for a signature that has just been deleted with its image.
func (x *Deletion) deleteImage(ctx context.Context, src Registry) error {
	err := src.DeleteManifest(ctx, x.Ref)
	if errors.Is(err, content.ErrNotFound) {
		if _, err := src.Resolve(ctx, x.Ref, content.Whole); errors.Is(err, content.ErrNotFound) {
			return nil
		}
	}
	return err
}

func (x *Deletion) deleteTags(ctx context.Context, src Registry) error {
	for _, tag := range x.Tags {
		if err := src.DeleteManifest(ctx, x.Ref.Tagged(tag)); err != nil {
			return err
		}
	}
	return nil
}

// Failed records why the image was not deleted, if there is an error.
func (x *Deletion) Failed(err error) {
	switch {
	case err == nil:
	case errors.Is(err, upstream.ErrOnlyPulls):
		x.Error = usePurge
	default:
		x.Error = err.Error()
	}
}

// Note says why the image stays, or what goes with it; empty: it simply goes.
func (x Deletion) Note() string {
	switch {
	case x.Pinned:
		return "it is pinned, so it is served until tidepool unpin"
	case x.Part:
		return "the image stays as part of another one"
	case x.Recalled:
		return "it is recalled"
	case slices.Equal(x.Kept, []string{x.Digest}):
		return "the image stays under its digest"
	case len(x.Kept) > 0:
		return "the image keeps the tags " + strings.Join(x.Kept, ", ")
	case x.Attached > 0:
		return "also deletes its attachments: " + english.Plural(x.Attached, "manifest", "")
	}
	return ""
}

// MarkPinned marks images that are served after they were deleted, because they are pinned.
func (p *Plan) MarkPinned(pins map[string]bool) {
	for i := range p.Images {
		x := &p.Images[i]
		x.Pinned = pins[x.Image+"@"+x.Digest] || slices.ContainsFunc(x.Tags, func(tag string) bool { return pins[x.Image+":"+tag] })
	}
}

// Names returns the complete names that were deleted, with the digest.
func (x Deletion) Names() (all []string) {
	switch {
	case x.Error != "":
		return nil
	case len(x.Tags) == 0:
		return []string{x.Image + "@" + x.Digest}
	}
	for _, tag := range slices.Sorted(slices.Values(x.Tags)) {
		all = append(all, x.Image+":"+tag+"@"+x.Digest)
	}
	return all
}
