// Package manifest decides which manifests are taken, which type they have, and what they need. content.ReadManifest reads them.
package manifest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const typeBuildCache = "application/vnd.buildkit.cacheconfig.v0" // of the config of BuildKit's exported cache

// MaxChildren limits the descriptors that can be requested, in stored manifests too.
const MaxChildren = content.MaxDescriptors

// Document is a manifest or a list, with what it contains.
type Document struct {
	content.Desc
	Data       []byte
	Children   []Child
	Untyped    bool // the content has no mediaType field; its type was derived from its other fields
	BuildCache bool // it is a manifest of BuildKit's cache
}

// Child is a manifest's entry for one of its parts.
type Child struct {
	Kind   content.Kind
	Digest content.Digest
	Size   int64

	Layer     bool // a layer of a container image
	Elsewhere bool // a layer that may not be stored in registries, so clients get it from elsewhere
}

// Parse reads data as an object of this kind. The media type and the children of a manifest are taken from its bytes,
// and never from the source's header. So the same bytes have the same meaning, whoever sent them.
func Parse(kind content.Kind, data []byte) (doc Document, err error) {
	doc.Size, doc.Data = int64(len(data)), data
	switch kind {
	case content.KindBlob:
		return doc, nil
	case content.KindManifest:
		return doc, doc.parseManifest()
	case content.KindReferrers:
		doc.MediaType = content.TypeIndex
	case content.KindTags:
		doc.MediaType = "application/json"
	}
	if !json.Valid(data) {
		return doc, fmt.Errorf("not JSON: %w", content.ErrUnavailable)
	}
	return doc, nil
}

// IsManifest reports whether an index entry with this media type is a manifest. BuildKit also lists the layers of its
// cache in an index.
func IsManifest(mediaType string) bool {
	return mediaType == "" || strings.Contains(mediaType, ".manifest.") || strings.Contains(mediaType, ".index.")
}

func (doc *Document) parseManifest() error {
	keys, err := topKeys(doc.Data)
	if err != nil {
		return fmt.Errorf("not a manifest: %w: %w", err, content.ErrUnsupported)
	}
	m, err := content.ReadManifest(doc.Data)
	if err != nil {
		return fmt.Errorf("not a manifest: %w: %w", err, content.ErrUnsupported)
	}
	if doc.MediaType, err = typeOf(m, keys); err != nil {
		return err
	}
	doc.Untyped = m.MediaType == ""
	doc.BuildCache = isBuildCache(m)
	doc.Children, err = children(m)
	return err
}

// topKeys returns the names of the top-level fields. It refuses a field that occurs twice, and one that differs only in
// case from a field that is used here. Different programs would read such a document differently.
func topKeys(data []byte) (map[string]bool, error) {
	dec := json.NewDecoder(bytes.NewReader(data))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') {
		return nil, errors.New("not a JSON object")
	}
	keys := map[string]bool{}
	for dec.More() {
		t, err := dec.Token()
		if err != nil {
			return nil, err
		}
		key, _ := t.(string)
		if keys[key] {
			return nil, fmt.Errorf("%q is listed twice", key)
		}
		keys[key] = true
		for _, want := range []string{"schemaVersion", "mediaType", "config", "layers", "blobs", "manifests"} {
			if key != want && strings.EqualFold(key, want) {
				return nil, fmt.Errorf("%q is not %q", key, want)
			}
		}
		var value json.RawMessage
		if err := dec.Decode(&value); err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// typeOf returns the media type that matches the content.
func typeOf(m content.Manifest, keys map[string]bool) (string, error) {
	image := keys["layers"] || keys["config"] || keys["blobs"]
	switch {
	case m.SchemaVersion == 1 || m.MediaType == content.TypeSchema1 || m.MediaType == content.TypeSigned1:
		return "", fmt.Errorf("a schema 1 manifest, whose digest is not the hash of its bytes; "+
			"push the image again with a current client: %w", content.ErrUnsupported)
	case image && keys["manifests"]:
		return "", fmt.Errorf("both an image and an index: %w", content.ErrUnsupported)
	case (m.MediaType == content.TypeIndex || m.MediaType == content.TypeList) && image,
		(m.MediaType == content.TypeImage || m.MediaType == content.TypeSchema2 || m.MediaType == content.TypeArtifact) && keys["manifests"]:
		return "", fmt.Errorf("content is not of its media type %q: %w", m.MediaType, content.ErrUnsupported)
	case m.MediaType != "" && !ValidMediaType(m.MediaType):
		return "", fmt.Errorf("%q is not a manifest's media type: %w", m.MediaType, content.ErrUnsupported)
	case m.MediaType != "":
		return m.MediaType, nil
	case keys["manifests"]:
		return content.TypeIndex, nil
	case image:
		return content.TypeImage, nil
	default:
		return "", fmt.Errorf("not a manifest: no config, no layers and no manifests: %w", content.ErrUnsupported)
	}
}

// isBuildCache reports whether m is a cache that BuildKit exported.
func isBuildCache(m content.Manifest) bool {
	return m.Config.MediaType == typeBuildCache ||
		slices.ContainsFunc(m.Manifests, func(d content.Descriptor) bool { return d.MediaType == typeBuildCache })
}

func children(m content.Manifest) (all []Child, err error) {
	add := func(kind content.Kind, list []content.Descriptor) {
		for _, d := range list {
			if d.Digest.IsZero() || d.Size < 0 {
				continue // the algorithm or the form is not supported, so it cannot be requested
			}
			k := Child{Kind: kind, Digest: d.Digest, Size: d.Size, Elsewhere: d.IsForeign()}
			if !IsManifest(d.MediaType) {
				k.Kind = content.KindBlob
			}
			all = append(all, k)
		}
	}
	add(content.KindBlob, []content.Descriptor{m.Config})
	config := len(all)
	add(content.KindBlob, m.Layers)
	if isImage(m) {
		for i := range all[config:] {
			all[config+i].Layer = true
		}
	}
	add(content.KindBlob, m.Blobs)
	add(content.KindManifest, m.Manifests)
	if len(all) > MaxChildren {
		return nil, fmt.Errorf("%d descriptors, more than %d: %w", len(all), MaxChildren, content.ErrUnsupported)
	}
	return all, nil
}

// isImage reports whether m is a container image. The layers of other artifacts are independent files.
func isImage(m content.Manifest) bool {
	return m.Config.MediaType == content.TypeConfig || m.Config.MediaType == "application/vnd.docker.container.image.v1+json"
}

// ValidMediaType reports whether s is a valid media type for a manifest (RFC 6838, section 4.2). It is sent in a header.
func ValidMediaType(s string) bool {
	sub, ok := strings.CutPrefix(s, "application/")
	return ok && sub != "" && len(sub) <= 127 && strings.Trim(strings.ToLower(sub), "abcdefghijklmnopqrstuvwxyz0123456789!#$&-^_.+") == ""
}

// CheckMediaType compares the media type of the content with the one in the source's header. A different manifest type
// is an error or an attack (CVE-2021-41190). A source that does not know media types sends JSON, text or bytes, which
// is accepted.
func (doc *Document) CheckMediaType(called string) error {
	wrong := called != doc.MediaType
	switch called {
	case content.TypeSchema1, content.TypeSigned1:
		return fmt.Errorf("a schema 1 manifest: %w", content.ErrUnsupported)
	case content.TypeIndex, content.TypeList:
		wrong = wrong && !(doc.Untyped && doc.MediaType == content.TypeIndex)
	case content.TypeImage, content.TypeSchema2, content.TypeArtifact:
		wrong = wrong && !(doc.Untyped && doc.MediaType == content.TypeImage)
	default:
		return nil
	}
	if wrong {
		return fmt.Errorf("content is %q, the upstream says %q: %w", doc.MediaType, called, content.ErrUnsupported)
	}
	return nil
}
