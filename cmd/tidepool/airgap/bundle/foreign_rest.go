package bundle

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// manifests finds the files that are manifests by their content, and returns the config and the subject of each.
func (f *files) manifests() map[content.Digest]content.Manifest {
	found := map[content.Digest]content.Manifest{}
	start := make([]byte, 16)
	for name, r := range f.all {
		if r.Size() > content.MaxManifest || strings.HasSuffix(name, "index.json") || strings.HasSuffix(name, "/link") {
			continue
		}
		if n, _ := r.ReadAt(start, 0); !bytes.HasPrefix(bytes.TrimSpace(start[:n]), []byte("{")) {
			continue
		}
		body := f.read(name)
		d := content.Sum(body)
		if strings.Contains(name, "sha512") {
			d, _ = content.ParseDigest(fmt.Sprintf("sha512:%x", sha512.Sum512(body)))
		}
		if m, err := content.ReadManifest(body); err == nil && (!m.Config.Digest.IsZero() || len(m.Manifests) > 0) {
			found[d] = content.Manifest{Config: m.Config, Subject: m.Subject}
		}
	}
	return found
}

// reportRest adds to LeftOut the signature tags that no image has taken along, and the number of manifests that belong to no name.
func (a *Foreign) reportRest(signatures []content.Ref) {
	accounted, seen := map[content.Digest]bool{}, map[content.Digest]bool{}
	for _, i := range a.images {
		for _, o := range slices.Concat(i.Manifests, i.Blobs) {
			accounted[o.Digest] = true
		}
	}
	for _, ref := range signatures {
		// A tag without a suffix is a list of referrers, which the registry makes anew.
		if d := a.tags[ref.String()]; !strings.Contains(ref.Tag, ".") {
			accounted[d] = true
			seen[d] = true
		} else if !accounted[d] {
			a.LeftOut = append(a.LeftOut, LeftOut{ref.String(), "it is incomplete, or its image is not imported into the same repository"})
		}
	}
	todo := slices.Collect(maps.Values(a.tags))
	for _, c := range a.claims {
		todo = append(todo, c.image.Digest)
	}
	for ; len(todo) > 0; todo = todo[1:] { // what is reported about an image includes its platforms
		if d := todo[0]; !seen[d] {
			seen[d] = true
			accounted[d] = true
			for _, part := range a.fields(d).Manifests {
				todo = append(todo, part.Digest)
			}
		}
	}
	maps.DeleteFunc(a.found, func(d content.Digest, m content.Manifest) bool { return accounted[d] || a.rebuilt[m.Config.Digest] })
	if len(a.found) > 0 {
		a.LeftOut = append(a.LeftOut, LeftOut{Error: fmt.Sprintf("manifests that belong to no named image, such as replaced ones, "+
			"are left out: %d", len(a.found))})
	}
}
