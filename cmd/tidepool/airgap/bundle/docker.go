package bundle

import (
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// dockerImage is an entry of the manifest.json that docker save writes and docker load reads.
type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// forDocker returns the images that docker load can take from the archive: those with a tag whose layers are all in it. Of
// several platforms it takes linux/amd64, or the first one.
func (p *Plan) forDocker() (all []dockerImage) {
	for _, i := range p.images {
		m, ok := p.dockerManifest(i.Digest)
		if ref, err := i.Ref(); err != nil || ref.Tag == "" || !ok {
			continue
		}
		d := dockerImage{Config: blobPath(m.Config.Digest), RepoTags: []string{i.Name}}
		for _, l := range m.Layers {
			d.Layers = append(d.Layers, blobPath(l.Digest))
		}
		all = append(all, d)
	}
	return all
}

// dockerManifest returns the manifest of an image for one platform, if docker can load it.
func (p *Plan) dockerManifest(d content.Digest) (m content.Manifest, ok bool) {
	m, err := content.ReadManifest(p.bodies[d])
	if err != nil {
		return m, false
	}
	if len(m.Manifests) > 0 {
		carried := slices.DeleteFunc(m.Manifests, func(d content.Descriptor) bool {
			return p.bodies[d.Digest] == nil || d.Platform == nil || d.Platform.Architecture == "unknown"
		})
		if len(carried) == 0 {
			return m, false
		}
		usual := slices.IndexFunc(carried, func(d content.Descriptor) bool { return d.Platform.OS == "linux" && d.Platform.Architecture == "amd64" })
		if m, err = content.ReadManifest(p.bodies[carried[max(0, usual)].Digest]); err != nil {
			return m, false
		}
	}
	if !strings.Contains(m.Config.MediaType, "image") || !p.listed[m.Config.Digest] {
		return m, false
	}
	return m, !slices.ContainsFunc(m.Layers, func(l content.Descriptor) bool { return !p.listed[l.Digest] })
}
