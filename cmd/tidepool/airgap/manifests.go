package airgap

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
)

// manifestReader reads the manifests of archives.
type manifestReader struct {
	archives []bundle.Archive
	parsed   map[content.Digest]*content.Manifest
}

func newManifestReader(archives []bundle.Archive) manifestReader {
	return manifestReader{archives, map[content.Digest]*content.Manifest{}}
}

// read returns a manifest. If no archive has it intact, ok is false: the import of its image reports that.
func (r manifestReader) read(d content.Digest) (m content.Manifest, ok bool) {
	if known := r.parsed[d]; known != nil {
		return *known, true
	}
	for _, a := range r.archives {
		object := a.Object(d)
		if object == nil || object.Size() > content.MaxManifest {
			continue
		}
		if body, err := io.ReadAll(object); err == nil && d.Names(body) {
			if m, err = content.ReadManifest(body); err == nil {
				r.parsed[d] = &m
				return m, true
			}
		}
	}
	return m, false
}

func hasObject(objects []bundle.Object, d content.Digest) bool {
	return slices.ContainsFunc(objects, func(o bundle.Object) bool { return o.Digest == d })
}

// platformsOf returns the platforms of those entries of an index for which has returns true. Attestations are none.
func platformsOf(index content.Manifest, has func(content.Descriptor) bool) (platforms []string) {
	for _, entry := range index.Manifests {
		if entry.Platform != nil && entry.Platform.Architecture != "unknown" && has(entry) {
			platforms = append(platforms, entry.Platform.String())
		}
	}
	return union(platforms, nil)
}

// platforms returns the platforms that an archive has of an index.
func (r manifestReader) platforms(i bundle.Image) []string {
	index, _ := r.read(i.Digest)
	return platformsOf(index, func(entry content.Descriptor) bool { return hasObject(i.Manifests, entry.Digest) })
}

// damagedPlatforms returns the platforms of an index that an archive should have and lacks. Other tools do not record which platforms were
// chosen, but leave out the manifests of all others.
func (r manifestReader) damagedPlatforms(in *input, i bundle.Image) []string {
	if len(i.Missing) == 0 {
		return nil
	}
	index, _ := r.read(i.Digest)
	return platformsOf(index, func(entry content.Descriptor) bool {
		wasChosen := len(i.Platforms) == 0 || slices.ContainsFunc(i.Platforms, func(text string) bool {
			p, err := warm.ParsePlatform(text)
			return err == nil && slices.ContainsFunc(p.Select(index.Manifests), func(d content.Descriptor) bool { return d.Digest == entry.Digest })
		})
		return wasChosen && !hasObject(i.Manifests, entry.Digest) && (in.bundle != nil || in.archive.Object(entry.Digest) != nil)
	})
}

// withoutTags returns an image without some of its signature tags, and without the blobs that none of its manifests needs then.
func (r manifestReader) withoutTags(i bundle.Image, drop func(bundle.Tag) bool) bundle.Image {
	dropped := slices.DeleteFunc(slices.Clone(i.Tags), func(t bundle.Tag) bool { return !drop(t) })
	i.Tags = slices.DeleteFunc(slices.Clone(i.Tags), drop)
	i.Manifests = slices.DeleteFunc(slices.Clone(i.Manifests), func(m bundle.Object) bool {
		isOfTag := func(t bundle.Tag) bool { return t.Digest == m.Digest }
		return slices.ContainsFunc(dropped, isOfTag) && !slices.ContainsFunc(i.Tags, isOfTag) && m.Digest != i.Digest
	})
	needed := map[content.Digest]bool{}
	for _, o := range i.Manifests {
		m, ok := r.read(o.Digest)
		if !ok {
			return i
		}
		for _, part := range slices.Concat(m.AllBlobs(), m.Manifests) {
			needed[part.Digest] = true
		}
	}
	i.Blobs = slices.DeleteFunc(slices.Clone(i.Blobs), func(o bundle.Object) bool { return !needed[o.Digest] })
	return i
}

// WrongSizes returns a warning for each image of an archive whose manifests give a wrong size for a blob.
func WrongSizes(a bundle.Archive) (warnings []string) {
	reader := newManifestReader([]bundle.Archive{a})
	for _, i := range a.Held() {
		for _, o := range i.Manifests {
			m, _ := reader.read(o.Digest)
			for _, blob := range m.AllBlobs() {
				if n := slices.IndexFunc(i.Blobs, func(b bundle.Object) bool { return b.Digest == blob.Digest }); n >= 0 && i.Blobs[n].Size != blob.Size {
					warnings = append(warnings, fmt.Sprintf("%s: %s has %d bytes, but its manifest says %d: docker and podman pull it, other clients may not",
						i.Name, blob.Digest, i.Blobs[n].Size, blob.Size))
				}
			}
		}
	}
	return union(warnings, nil)
}

// manifestAt returns a manifest of the site; the zero one if it is not served.
func (x *Import) manifestAt(ctx context.Context, ref content.Ref) (content.Manifest, error) {
	_, body, err := content.ReadAll(ctx, x.At, ref, content.MaxManifest)
	if content.IsFinal(err) {
		return content.Manifest{}, nil
	}
	m, _ := content.ReadManifest(body)
	return m, err
}

// servedPlatforms returns the platforms that the site serves of an index.
func (x *Import) servedPlatforms(ctx context.Context, name string, d content.Digest) ([]string, error) {
	if d.IsZero() {
		return nil, nil
	}
	index, err := x.manifestAt(ctx, refOf(name).At(d))
	if err != nil {
		return nil, err
	}
	var entries []string
	for _, entry := range index.Manifests {
		entries = append(entries, digestName(name, entry.Digest))
	}
	found, err := lookUp(ctx, x.At, entries)
	return platformsOf(index, func(entry content.Descriptor) bool { return !found[digestName(name, entry.Digest)].IsZero() }), err
}

// droppedPlatforms returns the platforms that a tag loses when an offer replaces its current image. An image without an index, as docker
// save writes it, names its platform in its config. The result is only a warning, so a config that cannot be read is ignored.
func (x *Import) droppedPlatforms(ctx context.Context, o *offer, current content.Ref, served []string) []string {
	offered := o.platforms
	if m, _ := x.manifests.read(o.digest); !m.Config.Digest.IsZero() {
		if config := o.sources[0].archive.Object(m.Config.Digest); config != nil {
			offered = platformIn(config)
		}
	}
	if len(offered) == 0 {
		return nil
	}
	if len(served) == 0 {
		if m, _ := x.manifestAt(ctx, current); !m.Config.Digest.IsZero() {
			_, config, _ := content.ReadAll(ctx, x.At, current.Blob(m.Config.Digest), content.MaxManifest)
			served = platformIn(bytes.NewReader(config))
		}
	}
	return slices.DeleteFunc(without(served, offered), func(old string) bool { // Configs often omit the variant, as in linux/arm64/v8.
		return slices.ContainsFunc(offered, func(p string) bool { return p == old+"/v8" || old == p+"/v8" })
	})
}

// platformIn returns the platform in an image's config, if there is one.
func platformIn(config io.Reader) []string {
	var p content.Platform
	if json.NewDecoder(io.LimitReader(config, content.MaxManifest)).Decode(&p) != nil || p.Architecture == "" {
		return nil
	}
	return []string{content.OneLine(p.String())}
}
