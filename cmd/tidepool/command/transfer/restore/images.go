package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// Images restores pushed images.
type Images struct {
	Importer   *bundle.Importer
	Admin      *Admin // nil: the decisions are not restored, so neither are recalled images
	KeepsOrder bool   // the registry takes push times; any other keeps all the tags that it has
	AsNewest   bool   // tags move back
	DryRun     bool
}

// ErrNewer means that a tag was not moved.
var ErrNewer = fmt.Errorf("it has %w, so the newer image keeps the tag; --as-newest moves it back", content.ErrChanged)

var errRecalled = errors.New("it is recalled: --decisions restores it together with the recall")

// image is an image of a bundle, with its place in the push order.
type image struct {
	bundle.Image
	name       content.Ref
	pushed     time.Time
	isExact    bool // see backup.WithPushTime
	isByClient bool
	archives   []bundle.Archive
}

// Restore restores the images of a backup.
func (x Images) Restore(ctx context.Context, b *Backup, report func(bundle.Result)) {
	listed := map[content.Ref]backup.Manifest{}
	for _, m := range b.Catalog.Manifests {
		listed[m.Ref()] = m
	}
	recalled := map[content.Digest]bool{}
	for _, d := range b.Catalog.Recalled {
		recalled[d] = true
	}
	var all []image
	for _, i := range b.Images {
		name := nameOf(i)
		switch {
		case x.Admin == nil && slices.ContainsFunc(slices.Concat(i.Manifests, i.Blobs), func(o bundle.Object) bool { return recalled[o.Digest] }):
			report(bundle.Result{Image: i, Recalled: true, Err: errRecalled})
		case listed[name].Replaced && x.digestOf(ctx, name) == i.Digest: // a push by digest would keep it forever
			report(bundle.Result{Image: i})
		default:
			all = append(all, image{i, name, cmp.Or(listed[name].At, b.Created), true, listed[name].ByClient, []bundle.Archive{b.Bundle}})
		}
	}
	slices.SortStableFunc(all, func(a, b image) int { return a.pushed.Compare(b.pushed) })
	if x.KeepsOrder {
		slices.Reverse(all) // a restored tag outranks only those that are restored after it
	}
	x.run(ctx, all, report)
}

// RestoreUndated imports archives for which MayBeEarlierBackup is true, as of a time. Nothing says which of their tags are the newest, so
// they go oldest version first, and none outranks another.
func (x Images) RestoreUndated(ctx context.Context, archives []bundle.Archive, written time.Time, report func(bundle.Result)) {
	var all []image
	for _, a := range archives {
		for _, i := range a.Held() {
			all = append(all, image{Image: i, name: nameOf(i), archives: archives})
		}
	}
	slices.SortStableFunc(all, func(a, b image) int { return content.CompareTags(a.name.Tag, b.name.Tag) })
	for n := range all {
		all[n].pushed = written.Add(time.Duration(n))
	}
	x.run(ctx, all, report)
}

// run restores the untagged images last: an index that arrived later would adopt them, and take them along when it is deleted.
func (x Images) run(ctx context.Context, all []image, report func(bundle.Result)) {
	for _, isTagged := range []bool{true, false} {
		for _, i := range all {
			if (i.name.Tag != "") == isTagged {
				x.restoreOne(ctx, i, report)
			}
		}
	}
}

// lacksPartError is a registry's refusal of an image, or of one of its platforms, for a missing blob or manifest.
type lacksPartError struct{ error }

func (e lacksPartError) Unwrap() error { return e.error }

// restoreOne sends only what the registry lacks. Garbage collection may delete a part of an old image just after the registry has confirmed
// it, so an image that is refused for a missing part gets a second attempt, which relies on no earlier answer.
func (x Images) restoreOne(ctx context.Context, i image, report func(bundle.Result)) {
	registry := x.Importer.To
	x.attempt(ctx, target{Registry: registry, Images: x, image: i}, func(first bundle.Result) {
		if _, lacksPart := errors.AsType[lacksPartError](first.Err); !lacksPart {
			report(first)
			return
		}
		again := x
		again.Importer = &bundle.Importer{To: registry, Sessions: x.Importer.Sessions, Moved: x.Importer.Moved}
		again.attempt(ctx, target{Registry: registry, Images: again, image: i, isRetry: true}, func(second bundle.Result) {
			second.Sent += first.Sent
			report(second)
		})
	})
}

func (x Images) attempt(ctx context.Context, to target, report func(bundle.Result)) {
	im := x.Importer
	i := to.image
	defer func() { im.To = to.Registry }()
	im.To = to
	im.From = []bundle.Archive{only{i.archives[0], []bundle.Image{i.Image}}}
	for _, a := range i.archives[1:] {
		im.From = append(im.From, only{Archive: a})
	}
	if x.DryRun {
		im.Preview(ctx, report)
	} else {
		im.Run(ctx, report)
	}
}

// digestOf returns what the registry serves under a name; zero: nothing, or it does not say.
func (x Images) digestOf(ctx context.Context, name content.Ref) content.Digest {
	a, _ := x.Importer.To.Resolve(ctx, name, content.Whole)
	if a.Body != nil {
		_ = a.Body.Close()
	}
	return a.Digest
}

// only is an archive with some of its images, and all of its objects.
type only struct {
	bundle.Archive
	images []bundle.Image
}

func (a only) Held() []bundle.Image { return a.images }

// target is the registry as the importer of one image sees it.
type target struct {
	bundle.Registry
	Images
	image   image
	isRetry bool
}

// PushManifest leaves out the pushes by digest that are not needed, because the registry would keep such a manifest after its tag is gone.
func (t target) PushManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte) error {
	if ref.Tag != "" {
		return t.pushTag(ctx, ref, mediaType, body)
	}
	m, _ := content.ReadManifest(body) // the registry says what is wrong with it
	standsAlone := ref == t.image.name || !m.Subject.IsZero()
	if !standsAlone && (ref.Digest == t.image.Digest || t.has(ctx, ref)) {
		return nil
	}
	return t.push(ctx, ref, mediaType, body)
}

// has reports whether the registry has a manifest. A retry does not ask, because the answer may come from the registry's cache.
func (t target) has(ctx context.Context, manifest content.Ref) bool {
	return !t.isRetry && t.digestOf(ctx, manifest) == manifest.Digest
}

func (t target) pushTag(ctx context.Context, tag content.Ref, mediaType string, body []byte) error {
	err := t.moveTag(ctx, tag, mediaType, body)
	if !errors.Is(err, content.ErrChanged) {
		return err
	}
	if tag != t.image.name {
		return nil // it has gained signatures since
	}
	if image := tag.At(t.image.Digest); !t.has(ctx, image) {
		return cmp.Or(t.push(ctx, image, mediaType, body), ErrNewer)
	}
	return ErrNewer
}

func (t target) moveTag(ctx context.Context, tag content.Ref, mediaType string, body []byte) error {
	if !t.KeepsOrder {
		switch present := t.digestOf(ctx, tag); {
		case present.IsZero():
		case present.Names(body):
			return nil
		case !t.AsNewest:
			return content.ErrChanged
		}
		return t.push(ctx, tag, mediaType, body)
	}
	if t.image.isByClient && tag == t.image.name {
		mediaType = backup.AsClients(mediaType)
	}
	err := t.push(ctx, tag, backup.WithPushTime(mediaType, t.image.pushed, t.image.isExact), body)
	if errors.Is(err, content.ErrChanged) && t.AsNewest {
		return t.push(ctx, tag, backup.WithPushTime(mediaType, backup.AsNewest, true), body)
	}
	return err
}

// isAttachment reports whether a manifest is a referrer or a signature of the image. These cause no retry: it would push the platforms of a
// complete tag by digest, and the registry would keep them after the tag is gone.
func (t target) isAttachment(ref content.Ref, body []byte) bool {
	m, _ := content.ReadManifest(body)
	return ref != t.image.name && (ref.Tag != "" || !m.Subject.IsZero())
}

func (t target) push(ctx context.Context, ref content.Ref, mediaType string, body []byte) error {
	err := t.Registry.PushManifest(ctx, ref, mediaType, body)
	if err != nil && strings.Contains(err.Error(), "BLOB_UNKNOWN") && !t.isAttachment(ref, body) {
		return lacksPartError{err}
	}
	if t.Admin == nil || !errors.Is(err, content.ErrRecalled) {
		return err
	}
	name := backup.Manifest{Registry: ref.Registry, Repository: ref.Repo, Tag: ref.Tag, Digest: cmp.Or(ref.Digest, content.Sum(body))}
	doc, err := t.Admin.restore(ctx, backup.Order{Image: ref.String(), Manifest: &backup.RecalledManifest{Manifest: name, Type: mediaType, Data: body}})
	if doc.Newer {
		return content.ErrChanged
	}
	return err
}
