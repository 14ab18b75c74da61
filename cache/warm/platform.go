package warm

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Platform is a platform of an image: linux/amd64, linux/arm/v7. Without a variant it matches all variants.
type Platform struct{ OS, Architecture, Variant string }

var errPlatform = errors.New("write a platform as os/architecture or os/architecture/variant, as in linux/amd64 or linux/arm/v7")

// ParsePlatform parses a platform in docker's form.
func ParsePlatform(s string) (p Platform, err error) {
	parts := strings.Split(s, "/")
	if len(parts) < 2 || len(parts) > 3 || strings.Contains(s+"/", "//") || parts[0] == "" {
		return p, fmt.Errorf("%q: %w", s, errPlatform)
	}
	p.OS, p.Architecture = parts[0], parts[1]
	if len(parts) == 3 {
		p.Variant = parts[2]
	}
	return p, nil
}

func (p Platform) String() string { return content.Platform(p).String() }

func (p Platform) matches(o *content.Platform) bool {
	return o != nil && p.OS == o.OS && p.Architecture == o.Architecture && (p.Variant == "" || p.Variant == o.Variant)
}

// The annotations that BuildKit uses to connect an attestation with an image in the same index.
const (
	attestationType   = "vnd.docker.reference.type"
	attestationDigest = "vnd.docker.reference.digest"
)

// selectPlatforms returns the entries of an index for the given platforms. These are their images, the attestations for
// these, and entries without a platform, such as the parts of artifacts. It returns an error if one of the platforms is
// missing.
func selectPlatforms(index []content.Descriptor, platforms []Platform) ([]content.Descriptor, error) {
	if len(platforms) == 0 {
		return index, nil
	}
	chosen, missing := map[string]bool{}, slices.Clone(platforms)
	for _, d := range index {
		for _, p := range platforms {
			if p.matches(d.Platform) {
				chosen[d.DigestText] = true
				missing = slices.DeleteFunc(missing, func(m Platform) bool { return m == p })
			}
		}
	}
	var all []content.Descriptor
	for _, d := range index {
		if chosen[d.DigestText] || chosen[d.Annotations[attestationDigest]] || d.Platform == nil {
			all = append(all, d)
		}
	}
	if len(missing) > 0 {
		return all, fmt.Errorf("there is no image for %v, only for %s", missing[0], platformNames(index))
	}
	return all, nil
}

// platformNames returns the platforms of an index, for an error message.
func platformNames(index []content.Descriptor) string {
	var names []string
	for _, d := range index {
		if d.Platform != nil && d.Annotations[attestationType] == "" {
			names = append(names, d.Platform.String())
		}
	}
	if names == nil {
		return "no platforms named"
	}
	return strings.Join(names, ", ")
}
