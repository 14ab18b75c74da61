package names

import (
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Locate returns the first meaning of a name under which something exists, or the name itself if there is none. It calls lookUp only if
// there are several meanings, so usually it makes no request.
//
// If several exist, it also returns an *AmbiguousError. What only shows an image may ignore that. What changes one must fail, or else
// tidepool delete redis:7 would report success while nodes keep pulling library/redis:7.
func Locate(name Name, lookUp func(Name) (digest content.Digest, exists bool)) (Name, error) {
	var found AmbiguousError
	for _, meaning := range name.Meanings {
		if digest, exists := lookUp(meaning); exists {
			if len(found.refs) == 0 {
				name = meaning
			}
			found.refs, found.digests = append(found.refs, meaning.Ref), append(found.digests, digest)
		}
	}
	if len(found.refs) > 1 {
		return name, &found
	}
	return name, nil
}

// AmbiguousError says that several meanings of a name exist.
type AmbiguousError struct {
	refs    []content.Ref
	digests []content.Digest
}

// IsOneImage reports whether all meanings have the same digest.
func (e *AmbiguousError) IsOneImage() bool {
	return !e.digests[0].IsZero() && len(slices.Compact(slices.Clone(e.digests))) == 1
}

func (e *AmbiguousError) Error() string {
	var all []string
	for i, ref := range e.refs {
		if ref.Tag != "" {
			ref.Digest = e.digests[i]
		}
		all = append(all, ref.String())
	}
	return "the name is ambiguous, because clients may pull it as " + strings.Join(all, " or as ") + ": specify one of these names"
}
