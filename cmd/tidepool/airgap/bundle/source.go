package bundle

import (
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// SourceOf returns a source with the images of an archive. It has not what the archive leaves out.
func SourceOf(a Archive) content.Source {
	if f, ok := a.(*Foreign); ok {
		return f
	}
	s := newStore()
	for _, i := range a.Held() {
		for _, o := range append(i.Manifests, i.Blobs...) {
			if r := a.Object(o.Digest); r != nil {
				s.objects[o.Digest] = r
			}
		}
		repo := i.Name
		if ref, err := i.Ref(); err == nil {
			repo = ref.Registry + "/" + ref.Repo
		}
		for _, m := range i.Manifests {
			name := ""
			if m.Digest == i.Digest {
				name = i.Name
			}
			if s.types[m.Digest] == "" { // several images may have it
				s.name(name, content.Descriptor{MediaType: m.Type, Digest: m.Digest, Size: m.Size})
			} else if name != "" {
				s.tags[name] = m.Digest
			}
		}
		for _, t := range i.Tags {
			s.tags[repo+":"+strings.TrimPrefix(t.Name, repo+":")] = t.Digest
		}
	}
	return s
}
