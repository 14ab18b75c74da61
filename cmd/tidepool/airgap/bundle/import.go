package bundle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Archive is what images are imported from.
type Archive interface {
	// Held returns the images that the archive has, whole or in part.
	Held() []Image
	// Object returns the bytes of a manifest or a blob, unverified; nil if the archive does not have it.
	Object(d content.Digest) *io.SectionReader
	// Check reads an object and returns an error if it is damaged.
	Check(d content.Digest, moved func(n int)) error
	Close() error
}

// Registry is where images are pushed. *upstream.Registries is one.
type Registry interface {
	content.Source
	PushBlob(ctx context.Context, u upstream.Upload) (sent int64, err error)
	PushManifest(ctx context.Context, ref content.Ref, mediaType string, body []byte) error
}

// Importer pushes the images of archives into a registry. It takes nothing away there. A tag moves when all that belongs
// to its image is there.
type Importer struct {
	To       Registry
	From     []Archive
	Sessions Sessions
	Moved    func(n int) // called for bytes that are read to be sent; optional

	mu      sync.Mutex                       // guards what follows
	have    map[content.Digest][]content.Ref // repositories of the registry that have a blob
	applied map[content.Ref]applied
}

// Result is how the import of an image ended.
type Result struct {
	Image
	Sent       int64    // bytes of blobs
	Saved      int64    // bytes of these that deltas have kept out of the archives
	Lacks      []Object // blobs that neither the archives nor the registry have, or that are damaged
	Incomplete bool     // it failed because something of it must be brought, see Want
	Recalled   bool     // it failed because the registry refuses it as harmful: bringing it again does not help
	Err        error    // nil if all of the image is there
}

// Unchanged reports whether the registry had all blobs.
func (r Result) Unchanged() bool { return r.Err == nil && r.Sent == 0 }

// pushes is how many blobs of an image are pushed at a time.
const pushes = 4

// Run imports all images, and reports each result.
func (im *Importer) Run(ctx context.Context, report func(Result)) {
	im.applyDeltas(ctx)
	im.each(ctx, func(i Image) { report(im.image(ctx, i)) })
}

// each calls do for each image once. If archives have different platforms or signatures of an image, it is imported from each of them.
func (im *Importer) each(ctx context.Context, do func(Image)) {
	var all []Image
	for _, a := range im.From {
		all = append(all, a.Held()...)
	}
	slices.SortStableFunc(all, oldestFirst)
	done := map[string]bool{}
	for _, i := range all {
		if key := fmt.Sprint(i.Name, i.Digest, i.Manifests); !done[key] && ctx.Err() == nil {
			done[key] = true
			do(i)
		}
	}
}

// oldestFirst orders images by repository, and within one by their original pushes or else by version. Registries that delete old
// tags keep those that were pushed last.
func oldestFirst(a, b Image) int {
	x, _ := a.Ref() // a wrong name is reported when the image is imported
	y, _ := b.Ref()
	return cmp.Or(strings.Compare(x.Registry, y.Registry), strings.Compare(x.Repo, y.Repo), a.pushed.Compare(b.pushed),
		content.CompareTags(x.Tag, y.Tag))
}

// Need returns the size of the blobs that the registry does not have, as far as the archives have them.
func (im *Importer) Need(ctx context.Context) (bytes int64, err error) {
	var mu sync.Mutex // guards bytes
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(2 * pushes)
	seen := map[content.Digest]bool{}
	for _, a := range im.From {
		for _, i := range a.Held() {
			name, err := i.Ref()
			if err != nil {
				return 0, err
			}
			for _, o := range i.Blobs {
				if seen[o.Digest] || !im.brings(o.Digest) {
					continue
				}
				seen[o.Digest] = true
				g.Go(func() error {
					there, err := im.there(ctx, name.Blob(o.Digest))
					mu.Lock()
					defer mu.Unlock()
					if !there {
						bytes += o.Size
					}
					return err
				})
			}
		}
	}
	return bytes, g.Wait()
}

// there reports whether a repository has a blob. It asks once.
func (im *Importer) there(ctx context.Context, ref content.Ref) (bool, error) {
	im.mu.Lock()
	known := slices.Contains(im.have[ref.Digest], ref)
	im.mu.Unlock()
	if known {
		return true, nil
	}
	_, err := im.To.Resolve(ctx, ref, content.Whole)
	if content.IsAbsent(err) {
		return false, nil // registries refuse to look into a repository that a push would create; if it is denied too, it says why
	}
	if err == nil {
		im.remember(ref)
	}
	return err == nil, err
}

// image imports one image: its blobs, then its manifests, and its tag last.
func (im *Importer) image(ctx context.Context, i Image) Result {
	r := Result{Image: i}
	name, err := i.Ref()
	if err == nil {
		err = im.blobs(ctx, name, &r)
	}
	r.Incomplete = isMissingOrDamaged(err)
	if err == nil {
		err = im.manifests(ctx, name, i)
		r.Incomplete = isDamage(err) != nil || errors.Is(err, errLacks)
	}
	r.Err = err
	if err != nil && !errors.Is(err, content.ErrChanged) {
		im.markRecalled(ctx, name, &r)
	}
	return r
}

func (im *Importer) blobs(ctx context.Context, name content.Ref, r *Result) error {
	var mu sync.Mutex // guards r, damage and unapplied
	var damage, unapplied error
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(pushes)
	for _, o := range r.Blobs {
		g.Go(func() error {
			done := im.takeApplied(name.Blob(o.Digest))
			sent, err := done.sent, done.err
			if sent == 0 && err == nil {
				sent, err = im.blob(ctx, name.Blob(o.Digest), o)
			}
			mu.Lock()
			defer mu.Unlock()
			r.Sent, r.Saved = r.Sent+sent, r.Saved+done.saved
			if isMissingOrDamaged(err) {
				r.Lacks = append(r.Lacks, o)
				damage = cmp.Or(damage, isDamage(err))
				if _, is := errors.AsType[*deltaError](err); is {
					unapplied = err
				}
				return nil
			}
			return err
		})
	}
	err := g.Wait()
	slices.SortFunc(r.Lacks, func(a, b Object) int { return strings.Compare(a.Digest.String(), b.Digest.String()) })
	err = cmp.Or(err, damage, unapplied)
	if err == nil && len(r.Lacks) > 0 {
		return fmt.Errorf("%d of its %d blobs are neither in the archive nor at the site: %w", len(r.Lacks), len(r.Blobs), errLacks)
	}
	return err
}

// errLacks means that an image needs something that was left out because the site should have had it.
var errLacks = errors.New("export what is missing with --want")

// isMissingOrDamaged reports whether err means that something of an archive must be brought, or brought again.
func isMissingOrDamaged(err error) bool {
	return errors.Is(err, content.ErrNotFound) || errors.Is(err, errLacks) || isDamage(err) != nil
}

// isDamage returns err if it means that an archive is damaged.
func isDamage(err error) error {
	if errors.As(err, new(*PartError)) || errors.As(err, new(*DamageError)) {
		return err
	}
	return nil
}

// blob makes sure that a repository has a blob. The error is content.ErrNotFound if nobody has it.
func (im *Importer) blob(ctx context.Context, ref content.Ref, o Object) (sent int64, err error) {
	if there, err := im.there(ctx, ref); there || err != nil {
		return 0, err
	}
	a := im.archive(o.Digest)
	if a == nil {
		return im.push(ctx, ref, o, nil)
	}
	sent, err = im.push(ctx, ref, o, a.Object(o.Digest))
	if errors.Is(err, content.ErrCorrupt) {
		err = cmp.Or(a.Check(o.Digest, func(int) {}), err)
	}
	return sent, err
}

// push pushes a blob. Without data the registry must take it from another repository.
func (im *Importer) push(ctx context.Context, ref content.Ref, o Object, data io.ReaderAt) (sent int64, err error) {
	u := upstream.Upload{Ref: ref, Size: o.Size, From: im.repositories(o)}
	if data != nil {
		u.Data = &counted{data, im.Moved}
		u.Session, u.Began = im.Sessions.get(ref), func(session string) { im.Sessions.put(ref, session) }
	} else if len(u.From) == 0 {
		return 0, fmt.Errorf("%s: %w", ref, content.ErrNotFound)
	}
	sent, err = im.To.PushBlob(ctx, u)
	if err == nil {
		im.remember(ref)
	}
	if err == nil || errors.Is(err, content.ErrCorrupt) {
		im.Sessions.remove(ref)
	}
	return sent, err
}

// archive returns the first archive that has an object.
func (im *Importer) archive(d content.Digest) Archive {
	for _, a := range im.From {
		if a.Object(d) != nil {
			return a
		}
	}
	return nil
}

func (im *Importer) remember(ref content.Ref) {
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.have == nil {
		im.have = map[content.Digest][]content.Ref{}
	}
	im.have[ref.Digest] = append(im.have[ref.Digest], ref)
}

// counted reports what is read.
type counted struct {
	io.ReaderAt
	moved func(n int)
}

func (c *counted) ReadAt(b []byte, off int64) (int, error) {
	n, err := c.ReaderAt.ReadAt(b, off)
	if c.moved != nil {
		c.moved(n)
	}
	return n, err
}

// repositories returns up to two repositories that have a blob, as far as is known.
func (im *Importer) repositories(o Object) []content.Ref {
	im.mu.Lock()
	defer im.mu.Unlock()
	all := im.have[o.Digest]
	if from, err := o.ref(); err == nil {
		all = append(all[:len(all):len(all)], from)
	}
	return all[:min(len(all), 2)]
}
