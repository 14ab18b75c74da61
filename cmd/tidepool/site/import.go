// Package site knows which images a site should have by the lists that it got, and which of its images earlier lists have brought.
// The site's registry stores this as an artifact, so all members of a cluster have it, and any registry can.
package site

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/airgap"
)

// Record is what a site knows of the lists of one signer.
type Record = airgap.Record

// List is a list that a site got.
type List = airgap.List

// Registry is where a site's images and its records are. *upstream.Registries is one.
type Registry interface {
	bundle.Registry
	ReplaceManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte, old content.Digest) error
}

// Digests returns what a registry has under names. What it does not have is not in the result. What it refuses is there without a digest if
// mayRefuse returns true for the error; any other error ends the search.
func Digests(ctx context.Context, at content.Source, names []content.Ref, mayRefuse func(error) bool) (map[content.Ref]content.Digest, error) {
	return airgap.Digests(ctx, at, names, mayRefuse)
}

// Recalls records the recalls of a signed file, and returns those that count for its digests: files may come in any order, so an earlier
// one may have had later ones. One that was taken back has the reason of the recall that a file brought before it, or none. So a recall
// that was made at the site can be told from it, and stays.
func Recalls(ctx context.Context, at Registry, b *bundle.Bundle, dryRun bool) (latest []bundle.Recall, err error) {
	return airgap.Recalls(ctx, at, b, dryRun)
}

// Import is an import of files that may have lists, for programs that push the images themselves with a bundle.Importer.
type Import struct {
	At     Registry // has the images of the files, and those of Registries
	DryRun bool     // nothing is written

	inner *airgap.Import
}

// Read returns the import of archives, with what the site knows of lists.
func Read(ctx context.Context, from content.Source, archives []bundle.Archive) (x *Import, err error) {
	inner, err := airgap.Read(ctx, from, archives, airgap.Options{Now: time.Now()})
	return &Import{inner: inner}, err
}

// engine returns the import with the fields that the caller has set. Without Read it is one of no files.
func (x *Import) engine() *airgap.Import {
	if x.inner == nil {
		x.inner = &airgap.Import{}
	}
	x.inner.At, x.inner.DryRun = x.At, x.DryRun
	return x.inner
}

// Registries returns the names of the registries of all images that lists have brought.
func (x *Import) Registries() (names []string) { return x.engine().Registries() }

// Prepare finds out what the site has of the images. It returns the archives that Read was given with the images to import: those that no
// newer file supersedes.
func (x *Import) Prepare(ctx context.Context, archives []bundle.Archive) (_ []bundle.Archive, err error) {
	if err := x.engine().Plan(ctx); err != nil {
		return nil, err
	}
	return x.inner.Select(archives), nil
}

// Newest returns the number of the newest list that the site has, or gets now, of the name and the signer of that of b; 0: b has no
// list, or is not signed.
func (x *Import) Newest(b *bundle.Bundle) (number int64) { return x.engine().StateOf(b).Newest }

// Begin records what the import will bring. So a crash loses nothing, and what was pushed at the site is never taken for it.
func (x *Import) Begin(ctx context.Context, _ []bundle.Archive) error { return x.engine().Begin(ctx) }

// End records which images the import has brought.
func (x *Import) End(ctx context.Context, results []bundle.Result) error {
	return x.engine().End(ctx, results)
}

// Listed returns the images that the site has by the newest lists of the signers of the files.
func (x *Import) Listed() (all []bundle.Image) {
	x.engine().Lists(func(_, _ string, l List) {
		for _, name := range slices.Sorted(maps.Keys(l.Images)) {
			if d := l.Images[name]; !d.IsZero() && !slices.Contains(l.Lacks, name) {
				all = append(all, bundle.Image{Name: name, Digest: d})
			}
		}
	})
	return all
}

// Gone is an image that an earlier list has brought and that is on no list any more.
type Gone struct {
	Ref    content.Ref
	Digest content.Digest
}

// Gone returns what the newest lists among the files do not name any more, if the site has it still as their signer's files have
// brought it. What another signer's list names stays.
func (x *Import) Gone(ctx context.Context) (all []Gone, err error) {
	if err := x.engine().Refresh(ctx); err != nil {
		return nil, err
	}
	unlisted, err := x.inner.Unlisted(ctx, func(content.Ref) bool { return false })
	for _, i := range unlisted.Gone {
		if ref, err := i.Ref(); err == nil {
			all = append(all, Gone{ref, i.Digest})
		}
	}
	return all, err
}

// Names reports whether a list names an image of a repository by its digest.
func (x *Import) Names(image content.Ref) bool { return x.engine().Names(image) }

// Forget records that images are not at the site any more.
func (x *Import) Forget(ctx context.Context, images []Gone) error {
	var deleted []bundle.Image
	for _, i := range images {
		deleted = append(deleted, bundle.Image{Name: i.Ref.String(), Digest: i.Digest})
	}
	return x.engine().Forget(ctx, airgap.Unlisted{}, deleted)
}
