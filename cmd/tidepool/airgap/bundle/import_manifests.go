package bundle

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// manifests pushes the manifests of an image, then its signatures' tags, then its own.
func (im *Importer) manifests(ctx context.Context, name content.Ref, i Image) error {
	bodies := map[content.Digest][]byte{}
	types := map[content.Digest]string{}
	for _, m := range i.Manifests {
		body, err := im.manifest(m)
		if err != nil {
			return err
		}
		bodies[m.Digest], types[m.Digest] = body, m.Type
	}
	for _, m := range i.Manifests {
		if m.Digest != i.Digest && slices.ContainsFunc(i.Tags, func(t Tag) bool { return t.Digest == m.Digest }) {
			continue // without its tag, which an interruption would leave out, nothing would ever delete it
		}
		err := im.To.PushManifest(ctx, name.At(m.Digest), m.Type, bodies[m.Digest])
		if only, ok := i.onlyPlatform(bodies); ok && m.Digest == i.Digest && i.isRefusedAsPartial(m, err) {
			i.Digest = only
			continue
		}
		if err != nil {
			return i.explain(m, err)
		}
	}
	tags := i.Tags
	if name.Tag != "" {
		tags = append(tags[:len(tags):len(tags)], Tag{name.Tag, i.Digest})
	}
	for _, t := range tags {
		ref := name.Tagged(t.Name)
		if bodies[t.Digest] == nil {
			return fmt.Errorf("the archive does not have the manifest of %s: %w", ref, errLacks)
		}
		if err := im.To.PushManifest(ctx, ref, types[t.Digest], bodies[t.Digest]); err != nil {
			return err
		}
	}
	return nil
}

// onlyPlatform returns the only manifest of an index that another tool's archive has: docker saves one platform with the
// index of all of them.
func (i Image) onlyPlatform(bodies map[content.Digest][]byte) (only content.Digest, ok bool) {
	index, err := content.ReadManifest(bodies[i.Digest])
	if !i.foreign || err != nil {
		return only, false
	}
	n := 0
	for _, d := range index.Manifests {
		if bodies[d.Digest] != nil && (d.Platform == nil || d.Platform.Architecture != "unknown") { // that of attestations
			only = d.Digest
			n++
		}
	}
	return only, n == 1
}

// isRefusedAsPartial reports whether a registry refused m because the image lacks platforms. zot calls such an index invalid.
func (i Image) isRefusedAsPartial(m Object, err error) bool {
	if err == nil || len(i.Platforms)+len(i.Missing) == 0 {
		return false
	}
	isIndex := m.Type == content.TypeIndex || strings.Contains(m.Type, "manifest.list")
	return strings.Contains(err.Error(), "UNKNOWN") || isIndex && isInvalid(err)
}

func isInvalid(err error) bool { return strings.Contains(err.Error(), "MANIFEST_INVALID") }

// explain adds the likely reason why a registry refuses a manifest.
func (i Image) explain(m Object, err error) error {
	switch isPartial := i.isRefusedAsPartial(m, err); {
	case !isPartial && isInvalid(err):
		return fmt.Errorf("%w: check that the registry accepts the media type %s", err, m.Type)
	case !isPartial:
		return err
	case i.foreign:
		return fmt.Errorf("%w: this registry accepts an image with either one or all of its platforms, and the archive has only some: save one, as "+
			"with docker save --platform linux/amd64", err)
	}
	return fmt.Errorf("%w: this registry accepts an image only with all of its platforms; export it without --platform", err)
}

// manifest reads and verifies a manifest.
func (im *Importer) manifest(o Object) ([]byte, error) {
	a := im.archive(o.Digest)
	if a == nil {
		return nil, fmt.Errorf("the archive does not have the manifest %s: %w", o.Digest, errLacks)
	}
	r := a.Object(o.Digest)
	if r.Size() > content.MaxManifest {
		return nil, fmt.Errorf("the manifest %s has %d bytes, more than registries accept", o.Digest, r.Size())
	}
	body, err := io.ReadAll(r)
	if err != nil {
		return nil, err
	}
	if !o.Digest.Names(body) {
		return nil, a.Check(o.Digest, func(int) {})
	}
	return body, nil
}
