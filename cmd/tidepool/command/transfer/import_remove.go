package transfer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// replacedImages are those that a site keeps under their digests after their tags have moved.
type replacedImages struct {
	all     []images.ReplacedImage
	unknown error // why the site has not said which they are

	disks    []images.Room
	replicas int
	users    map[content.Digest][]string // see images.Replaced

	only   map[content.Ref]bool // their manifests, if nothing else keeps the image
	notDue map[content.Ref]bool // their manifests, if push.replaced has not passed
}

// replacedImages asks the admin listener. Only the server knows when an image was last pulled by its digest.
func (x *importing) replacedImages(ctx context.Context, query string) replacedImages {
	ctx, cancel := context.WithTimeout(ctx, cli.ChangeTimeout)
	defer cancel()
	var doc images.Replaced
	t, err := x.siteAdmin()
	if err == nil {
		_, err = t.CallLong(ctx, http.MethodGet, images.ReplacedPath+query, nil, &doc)
	}
	switch {
	case err != nil:
		return replacedImages{unknown: err}
	case !slices.ContainsFunc(doc.IDs, func(id string) bool { return slices.Contains(x.servers, id) }):
		return replacedImages{unknown: fmt.Errorf("%s is the admin listener of another server: specify the right one with --server URL", t.URL)}
	case len(doc.Silent) > 0:
		return replacedImages{unknown: fmt.Errorf("%s did not respond", strings.Join(doc.Silent, ", "))}
	}
	r := replacedImages{all: doc.Images, disks: doc.Disks, replicas: doc.Replicas, users: doc.Users,
		only: map[content.Ref]bool{}, notDue: map[content.Ref]bool{}}
	for _, i := range doc.Images {
		for _, ref := range manifestRefs(i) {
			r.only[ref], r.notDue[ref] = r.only[ref] || !i.InUse, r.notDue[ref] || !i.Due
		}
	}
	return r
}

// siteAdmin returns the client for the admin listener of the tidepool that gets the images.
func (x *importing) siteAdmin() (*cli.AdminClient, error) {
	if len(x.servers) == 0 {
		return nil, errors.New("the registry is not a tidepool instance")
	}
	return x.registry.AdminOf(x.cfg)
}

func (r replacedImages) registries() (names []string) {
	for ref := range r.only {
		names = append(names, ref.Registry)
	}
	return names
}

func manifestRefs(i images.ReplacedImage) (refs []content.Ref) {
	if image, err := (bundle.Image{Name: i.Image}).Ref(); err == nil {
		for _, d := range i.Manifests {
			refs = append(refs, image.At(d))
		}
	}
	return refs
}

// removal is what --remove deletes.
type removal struct {
	found    airgap.Unlisted
	unlisted *deletion.Plan // images that are on no list any more
	replaced *deletion.Plan // images that imports replaced longer ago than push.replaced
	unknown  error          // why replaced images are not known
	spared   []string       // unlisted tags that keep a needed image alive in another registry
}

func (r removal) isEmpty() bool { return r.unlisted.IsEmpty() && r.replaced.IsEmpty() }

// planRemoval finds out what --remove would delete now.
func (x *importing) planRemoval(ctx context.Context) (r removal, err error) {
	replaced := x.replacedImages(ctx, "")
	if r.found, err = x.lists.Unlisted(ctx, func(ref content.Ref) bool { return replaced.only[ref] }); err != nil {
		return r, err
	}
	staysByDigest := replaced.notDue
	if replaced.unknown != nil { // any earlier image of a tag may have been replaced a moment ago, and any leftover may be a part of one
		staysByDigest, r.found = x.lists.EarlierDigests(), r.found.WithoutLeftovers()
	}
	r.unknown = replaced.unknown
	if err := x.planUnlisted(ctx, &r, staysByDigest); err != nil {
		return r, err
	}
	r.unlisted.MarkPinned(x.registry.Pins(ctx, x.cfg))

	r.replaced = &deletion.Plan{Schema: feature.Schema, Images: []deletion.Deletion{}}
	wanted := x.lists.WantedDigests()
	for _, i := range replaced.all {
		ref, err := bundle.Image{Name: i.Image}.Ref()
		if err == nil && i.Imported && !i.InUse && !replaced.notDue[ref] && !wanted[ref] && !slices.ContainsFunc(manifestRefs(i), x.lists.Names) {
			due := deletion.Deletion{Image: ref.Registry + "/" + ref.Repo, Digest: ref.Digest.String(), Tags: []string{}, Ref: ref}
			r.replaced.Images = append(r.replaced.Images, due)
		}
	}
	return r, nil
}

// planUnlisted finds what has to be deleted of images that are on no list any more. Only their tags go if an image has another tag, if a
// list needs it by its digest, or if it stays as a replaced image.
func (x *importing) planUnlisted(ctx context.Context, r *removal, staysByDigest map[content.Ref]bool) (err error) {
	var refs []content.Ref
	for _, i := range slices.Concat(r.found.Gone, r.found.Leftovers) {
		if ref, err := i.Ref(); err == nil {
			refs = append(refs, ref)
		}
	}
	// Other registries may delete an image with its last tag, let a platform of an index be deleted, and leave attachments behind.
	isOther := len(x.servers) == 0
	var listed map[content.Ref]bool
	if isOther && len(refs) > 0 {
		if listed, err = x.lists.ListedManifests(ctx, refs); err != nil {
			return err
		}
	}
	plan := deletion.NewPlan(ctx, x.to, refs)
	// A member may have only cached an image.
	plan.Images = slices.DeleteFunc(plan.Images, func(d deletion.Deletion) bool { return d.Error == deletion.NoSuchImage })
	for i := range plan.Images {
		d := &plan.Images[i]
		if d.Error != "" || d.Recalled {
			continue
		}
		isOthers := func(tag string) bool { return !slices.Contains(refs, d.Ref.Tagged(tag)) }
		for _, tag := range d.Tags {
			if isOthers(tag) {
				d.Kept = append(d.Kept, tag)
			}
		}
		d.Tags = slices.DeleteFunc(d.Tags, isOthers)
		if isOther {
			d.Attached = 0
		}
		hasListedAttachment := slices.ContainsFunc(d.Attachments, x.lists.Names) // it would be collected with its untagged subject
		isNeeded := staysByDigest[d.Ref] || listed[d.Ref] || hasListedAttachment
		if x.lists.Names(d.Ref) || isNeeded && len(d.Kept) == 0 {
			// Only what a list needs is worth a tag. A replaced image is kept as a courtesy, and its tag would stay forever.
			isListed := x.lists.Names(d.Ref) || listed[d.Ref]
			needsTag := isOther && isListed || hasListedAttachment
			if needsTag && len(d.Kept) == 0 && len(d.Tags) > 0 {
				r.spared = append(r.spared, d.Names()...)
				d.Tags = nil
			}
			d.Kept, d.Attached = append(d.Kept, d.Digest), 0
		}
	}
	plan.Images = slices.DeleteFunc(plan.Images, func(d deletion.Deletion) bool { return d.Error == "" && len(d.Tags) == 0 && len(d.Kept) > 0 })
	r.unlisted = plan
	return nil
}

// follow deletes or shows what the site does not need any more.
func (x *importing) follow(cmd *cobra.Command, r *Imported) error {
	ctx := cmd.Context()
	if r.isWaiting() { // the old images may have layers that the missing ones need, or do their work meanwhile
		if x.remove {
			return errors.New("nothing was deleted: images are removed only when all images of the list are present")
		}
		return nil
	}
	if err := x.lists.Refresh(ctx); err != nil || !x.lists.MayRemove() {
		return err
	}
	plan, err := x.planRemoval(ctx)
	if err != nil {
		return err
	}
	if x.remove && plan.unknown != nil && len(x.servers) > 0 {
		cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("images that earlier imports replaced were not deleted: %v", plan.unknown))})
	}
	if x.remove && len(plan.spared) > 0 {
		cli.Warn(cmd, []string{cli.Printable("these tags stay, because their images are still needed by digest and the registry may delete " +
			"untagged images: " + strings.Join(plan.spared, ", "))})
	}
	deletes := x.remove && !x.dryRun
	if deletes && !x.yes && !plan.isEmpty() {
		out := cmd.ErrOrStderr()
		if err := errors.Join(remote.ShowDeletions(out, plan.unlisted), remote.ShowDeletions(out, plan.replaced)); err != nil {
			return err
		}
		if deletes, err = cli.Agrees(cmd, "Delete this?"); err == nil && deletes { // an image may have got another tag meanwhile, or be on a new list
			if err = x.lists.Refresh(ctx); err == nil {
				plan, err = x.planRemoval(ctx)
			}
		}
		if err != nil {
			return err
		}
	}
	if deletes {
		err = x.carryOut(ctx, plan)
		plan.unlisted.Images = slices.DeleteFunc(plan.unlisted.Images, func(d deletion.Deletion) bool {
			// distribution 2 takes the tag in a DELETE request for a malformed digest.
			isUnsupported := strings.Contains(d.Error, "UNSUPPORTED") || strings.Contains(d.Error, "DIGEST_INVALID")
			keepsTags := len(d.Kept) > 0 && isUnsupported
			if keepsTags {
				cli.Warn(cmd, []string{cli.Printable("the registry cannot delete a tag without its image, which is still needed: " + d.Error)})
			}
			return keepsTags
		})
	}
	r.setRemoval(plan, !deletes)
	failure := errors.Join(remote.FailedDeletions(cmd.ErrOrStderr(), plan.unlisted), remote.FailedDeletions(cmd.ErrOrStderr(), plan.replaced))
	if failure != nil && !deletes {
		cli.Warn(cmd, []string{failure.Error()})
		return nil
	}
	return errors.Join(err, failure)
}

// carryOut deletes what a removal has, and records that.
func (x *importing) carryOut(ctx context.Context, plan removal) error {
	for i := range plan.unlisted.Images {
		if d := &plan.unlisted.Images[i]; d.Error == "" && x.lists.Names(d.Ref) {
			d.Failed(x.keepByDigest(ctx, d.Ref))
		}
	}
	plan.replaced.CarryOut(ctx, x.to)
	plan.unlisted.CarryOut(ctx, x.to)
	if ctx.Err() != nil {
		return errInterrupted
	}
	plan.unlisted.Images = slices.DeleteFunc(plan.unlisted.Images, func(d deletion.Deletion) bool { // another index needs this leftover
		return d.Error != "" && len(d.Tags) == 0 && slices.ContainsFunc(plan.found.Leftovers, func(i bundle.Image) bool { return i.Name == d.Ref.String() })
	})
	deleted := slices.DeleteFunc(plan.found.Gone, func(i bundle.Image) bool {
		ref, _ := i.Ref()
		return !slices.ContainsFunc(plan.unlisted.Images, func(d deletion.Deletion) bool {
			return d.Error == "" && d.Ref == ref.At(i.Digest) && (ref.Tag != "" || len(d.Kept) == 0)
		})
	})
	return x.lists.Forget(ctx, plan.found, deleted)
}

// keepByDigest pushes a manifest under its digest, so that it stays when its last tag is deleted.
func (x *importing) keepByDigest(ctx context.Context, image content.Ref) error {
	a, body, err := content.ReadAll(ctx, x.to, image, content.MaxManifest)
	if err != nil {
		return err
	}
	return x.to.PushManifest(ctx, image, a.MediaType, body)
}
