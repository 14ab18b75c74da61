package bundle

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// store has the objects of an archive that another tool wrote. It is the Source from which the list of its images is
// made.
type store struct {
	objects   map[content.Digest]*io.SectionReader
	types     map[content.Digest]string // of manifests, where the archive says it
	tags      map[string]content.Digest // by the complete name
	referrers map[content.Digest][]content.Descriptor
}

var _ content.Source = (*store)(nil)

func newStore() *store {
	return &store{map[content.Digest]*io.SectionReader{}, map[content.Digest]string{}, map[string]content.Digest{},
		map[content.Digest][]content.Descriptor{}}
}

// put adds an object that the archive does not have as a file.
func (s *store) put(body []byte) content.Digest {
	d := content.Sum(body)
	s.objects[d] = io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body)))
	return d
}

// image adds an image with a config and layers. It gets a new manifest.
func (s *store) image(config []byte, layers []content.Descriptor) (content.Descriptor, error) {
	about := content.Descriptor{MediaType: content.TypeConfig, Digest: s.put(config), Size: int64(len(config))}
	body, err := json.Marshal(content.Manifest{SchemaVersion: 2, MediaType: content.TypeImage, Config: about, Layers: layers})
	return content.Descriptor{MediaType: content.TypeImage, Digest: s.put(body), Size: int64(len(body))}, err
}

// NewImage returns a source that has one image, with a config and a layer.
func NewImage(name content.Ref, config, layer []byte) (content.Source, error) {
	s := newStore()
	d, err := s.image(config, []content.Descriptor{{MediaType: typeLayer, Digest: s.put(layer), Size: int64(len(layer))}})
	s.name(name.String(), d)
	return s, err
}

// name gives a manifest a name. If it refers to another one, it is listed there too.
func (s *store) name(name string, d content.Descriptor) {
	if name != "" {
		s.tags[name] = d.Digest
	}
	s.types[d.Digest] = d.MediaType
	if subject := s.fields(d.Digest).Subject.Digest; !subject.IsZero() {
		s.referrers[subject] = append(s.referrers[subject], content.Descriptor{MediaType: d.MediaType, Digest: d.Digest, Size: d.Size})
	}
}

// manifest returns the bytes of a manifest.
func (s *store) manifest(d content.Digest) ([]byte, error) {
	r := s.objects[d]
	if r == nil {
		return nil, fmt.Errorf("the archive does not have %s: %w", d, content.ErrNotFound)
	}
	if r.Size() > content.MaxManifest {
		return nil, fmt.Errorf("%s has %d bytes, too many for a manifest: %w", d, r.Size(), content.ErrUnsupported)
	}
	return io.ReadAll(io.NewSectionReader(r, 0, r.Size()))
}

// describe returns the descriptor of a manifest. If that cannot be read, its import says so.
func (s *store) describe(d content.Digest) content.Descriptor {
	body, _ := s.manifest(d)
	return content.Descriptor{MediaType: s.mediaType(d, body), Digest: d, Size: int64(len(body))}
}

// fields returns the fields of a manifest. One that cannot be read has none: that is reported when it is imported.
func (s *store) fields(d content.Digest) content.Manifest {
	body, _ := s.manifest(d)
	m, _ := content.ReadManifest(body)
	return m
}

// partsOf returns the manifests that others list, such as those of an image's platforms.
func (s *store) partsOf(manifests iter.Seq[content.Digest]) map[content.Digest]bool {
	parts := map[content.Digest]bool{}
	for d := range manifests {
		for _, part := range s.fields(d).Manifests {
			parts[part.Digest] = true
		}
	}
	return parts
}

// Resolve implements content.Source.
func (s *store) Resolve(_ context.Context, ref content.Ref, _ content.Want) (content.Answer, error) {
	d := ref.Digest
	if d.IsZero() {
		d = s.tags[ref.String()]
	}
	r := s.objects[d]
	if r == nil {
		return content.Answer{}, fmt.Errorf("the archive does not have %s: %w", ref, content.ErrNotFound)
	}
	return content.Answer{Digest: d, Size: r.Size()}, nil
}

// Open implements content.Source. Of a blob it returns all from an offset on.
func (s *store) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	if ref.Kind == content.KindReferrers {
		body, err := json.Marshal(content.NewIndex(s.referrers[ref.Digest]))
		return content.Answer{MediaType: content.TypeIndex, Body: io.NopCloser(bytes.NewReader(body))}, err
	}
	a, err := s.Resolve(ctx, ref, content.Whole)
	if err != nil {
		return a, err
	}
	if ref.Kind == content.KindBlob {
		a.Off = want.Off
		a.Body = io.NopCloser(io.NewSectionReader(s.objects[a.Digest], want.Off, a.Size))
		return a, nil
	}
	body, err := s.manifest(a.Digest)
	if err != nil {
		return a, err
	}
	a.MediaType = s.mediaType(a.Digest, body)
	a.Body = io.NopCloser(bytes.NewReader(body))
	return a, nil
}

// mediaType returns the type of a manifest, which not every manifest says itself.
func (s *store) mediaType(d content.Digest, body []byte) string {
	m, err := content.ReadManifest(body)
	switch {
	case err != nil:
		return s.types[d]
	case m.MediaType != "":
		return m.MediaType
	case s.types[d] != "":
		return s.types[d]
	case m.Manifests != nil:
		return content.TypeIndex
	}
	return content.TypeImage
}
