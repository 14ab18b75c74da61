package warm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// finder finds everything that belongs to an image: its manifests and blobs, and what refers to them.
type finder struct {
	name      content.Ref
	digest    content.Digest
	platforms []Platform // to choose from an index; none: all
	most      int        // referrers of one manifest
	isLenient bool       // an outage costs only the platforms' signatures, if those of the index are known

	// attestations are the attestation manifests, whose cosign tags are not looked up because no client pulls those. If it is nil, they are.
	attestations map[content.Digest]bool

	open      func(ctx context.Context, ref content.Ref) (document, error)
	stat      func(ctx context.Context, ref content.Ref) (cache.Found, error)
	needsList func(list content.Ref) bool

	seen    map[content.Ref]bool
	parts   []cache.Part
	blobs   []wantedBlob
	missing []string   // parts that the registry does not have
	offered []Platform // the wanted platforms that an index has

	invalid error // about the first descriptor whose digest cannot be requested

	embedded [][]byte // blobs that the manifests contain

	bottomUp []content.Digest // the manifests, each after those that it lists
}

// document is a manifest or a list.
type document struct {
	content.Desc
	asOf time.Time
	body []byte
}

const maxDepth = manifest.MaxDepth

// walk fetches a manifest and all manifests in it, and collects the blobs.
func (f *finder) walk(ctx context.Context, ref content.Ref, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("%s: manifests are nested more than %d deep", ref, maxDepth)
	}
	if f.seen[ref] {
		return nil
	}
	f.seen[ref] = true
	doc, err := f.manifestAt(ctx, ref)
	if err != nil {
		return err
	}
	for _, d := range doc.AllBlobs() {
		f.addBlob(ref, d)
	}
	children, missing := selectPlatforms(doc.Manifests, f.platforms)
	for _, p := range f.platforms {
		if doc.Manifests != nil && !slices.Contains(missing, p) {
			f.offered = append(f.offered, p)
		}
	}
	for _, d := range children {
		child := d.Digest
		if !cache.IsManifest(d.MediaType) || child.IsZero() {
			f.addBlob(ref, d)
			continue
		}
		if f.attestations != nil && d.Annotations[attestationType] != "" {
			f.attestations[child] = true
		}
		if err := f.walk(ctx, ref.At(child), depth+1); errors.Is(err, content.ErrNotFound) {
			f.addMissing(ref.At(child), d)
		} else if err != nil {
			return err
		}
	}
	f.bottomUp = append(f.bottomUp, ref.Digest)
	if depth == 0 && doc.Manifests != nil {
		return f.checkPlatforms(doc.Manifests)
	}
	return nil
}

// checkPlatforms records the wanted platforms that neither an index nor one inside it has. It is an error if that is all of them.
func (f *finder) checkPlatforms(index []content.Descriptor) error {
	for _, p := range f.platforms {
		if len(f.offered) == 0 {
			return fmt.Errorf("there is no image for %v, only for %s", p, platformNames(index))
		}
		if !slices.Contains(f.offered, p) {
			f.missing = append(f.missing, "an image for "+p.String())
		}
	}
	return nil
}

// addMissing records a part of the image that the registry does not have.
func (f *finder) addMissing(ref content.Ref, d content.Descriptor) {
	what := ref.Digest.String()
	switch {
	case d.Annotations[attestationType] != "":
		what += " (" + d.Annotations[attestationType] + ")"
	case d.Platform != nil:
		what += " (" + d.Platform.String() + ")"
	}
	f.missing = append(f.missing, what)
}

// manifestAt fetches a manifest and adds it to the parts of the image.
func (f *finder) manifestAt(ctx context.Context, ref content.Ref) (doc content.Manifest, err error) {
	d, err := f.open(ctx, ref)
	if err != nil {
		return doc, err
	}
	f.parts = append(f.parts, cache.Part{Ref: ref, Desc: d.Desc})
	if doc, err = content.ReadManifest(d.body); err != nil {
		return doc, fmt.Errorf("%s: %w", ref, err)
	}
	f.noteEmbedded(d.body)
	return doc, nil
}

// noteEmbedded records the blobs that a manifest has in the data fields of their descriptors. A registry need not have these.
func (f *finder) noteEmbedded(manifest []byte) {
	var doc struct {
		Config struct{ Data []byte }
		Layers []struct{ Data []byte }
	}
	_ = json.Unmarshal(manifest, &doc) // what cannot be read embeds nothing
	for _, entry := range append(doc.Layers, doc.Config) {
		if entry.Data != nil {
			f.embedded = append(f.embedded, entry.Data)
		}
	}
}

// addBlob adds a blob of the manifest at ref to the blobs to fetch, unless its digest is invalid.
func (f *finder) addBlob(ref content.Ref, d content.Descriptor) {
	switch blob := ref.Blob(d.Digest); {
	case d.Digest.IsZero() && f.invalid == nil:
		f.invalid = fmt.Errorf("%s lists %.150q: %w", ref, d.DigestText, content.ErrDigest)
	case !d.Digest.IsZero() && !f.seen[blob]:
		f.seen[blob] = true
		f.blobs = append(f.blobs, wantedBlob{cache.Part{Ref: blob, Digest: d.Digest, Size: d.Size}, d})
	}
}

// wantedBlob is a blob with its descriptor in a manifest.
type wantedBlob struct {
	cache.Part
	as content.Descriptor
}

// isForeign reports whether clients download the blob from a URL in the manifest, as the base layers of Windows. Few
// registries have these blobs.
func (b wantedBlob) isForeign() bool {
	return len(b.as.URLs) > 0 && b.as.IsForeign()
}
