package warm

import (
	"context"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Contents is everything that belongs to an image, as a registry has it.
type Contents struct {
	Image     content.Desc // what the image's name stands for
	Manifests []Manifest   // each after those that it lists, so that they can be pushed in this order
	Blobs     []Blob       // configs and layers
	Tags      []Tag        // of signatures, attestations and SBOMs whose tags are made from a digest
	Missing   []string     // parts that the registry does not have
	Invalid   error        // about the first part whose digest is invalid; such parts are not listed
}

// Manifest is a manifest with its bytes.
type Manifest struct {
	content.Desc
	Body []byte
}

// Blob is a config or a layer. Clients download a foreign one from a URL in the manifest, and few registries have it.
type Blob struct {
	content.Desc
	Foreign bool
}

// Tag is a tag and what it stands for.
type Tag struct {
	Name   string
	Digest content.Digest
}

// allReferrers is the number of referrers of one manifest that a Source returns at most.
const allReferrers = 10_000

// ContentsOf finds everything that belongs to an image. It reads manifests and lists, and no blobs.
func ContentsOf(ctx context.Context, src content.Source, name content.Ref, platforms []Platform) (Contents, error) {
	bodies := map[content.Digest][]byte{}
	f := finder{name: name, platforms: platforms, most: allReferrers, seen: map[content.Ref]bool{},
		needsList: func(content.Ref) bool { return true }}
	var top document
	f.open = func(ctx context.Context, ref content.Ref) (document, error) {
		if ref == name.At(top.Digest) && top.body != nil { // its tag has just been read
			return top, nil
		}
		d, err := readDocument(ctx, src, ref)
		if err == nil && ref.Kind == content.KindManifest {
			bodies[d.Digest] = d.body
		}
		return d, err
	}
	f.stat = func(ctx context.Context, ref content.Ref) (cache.Found, error) {
		a, err := src.Resolve(ctx, ref, content.Whole)
		if a.Body != nil {
			_ = a.Body.Close()
		}
		return cache.Found{Desc: a.Desc, AsOf: a.AsOf}, err
	}
	top, err := f.open(ctx, name)
	if err != nil {
		return Contents{}, err
	}
	f.digest = top.Digest
	if err := f.walk(ctx, name.At(top.Digest), 0); err != nil {
		return Contents{}, err
	}
	if err := f.fetchReferrers(ctx); err != nil {
		return Contents{}, err
	}
	return f.contents(top.Desc, bodies), nil
}

// contents returns what was found.
func (f *finder) contents(top content.Desc, bodies map[content.Digest][]byte) Contents {
	c := Contents{Image: top, Missing: f.missing, Invalid: f.invalid}
	types := map[content.Digest]content.Desc{}
	for _, p := range f.parts {
		switch {
		case p.Ref.Kind != content.KindManifest:
		case p.Ref.Mutable():
			c.Tags = append(c.Tags, Tag{p.Ref.Tag, p.Digest})
		default:
			types[p.Digest] = p.Desc
		}
	}
	for _, d := range f.bottomUp {
		c.Manifests = append(c.Manifests, Manifest{types[d], bodies[d]})
	}
	for _, b := range f.blobs {
		c.Blobs = append(c.Blobs, Blob{b.Desc, b.isForeign()})
	}
	return c
}

// readDocument reads a whole manifest or list.
func readDocument(ctx context.Context, src content.Source, ref content.Ref) (document, error) {
	a, body, err := content.ReadAll(ctx, src, ref, content.MaxList)
	return document{a.Desc, a.AsOf, body}, err
}
