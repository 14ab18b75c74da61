package bundle

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The files of a registry, below registryRoot.
var (
	registryBlob = regexp.MustCompile(`^blobs/(\w+)/(\w\w)/(\w+)/data$`)
	registryLink = regexp.MustCompile(`^repositories/(.+?)/(?:_manifests/tags/([^/]+)/(current|index/\w+/\w+)|` +
		`(_manifests/revisions|_layers)/(\w+)/(\w+))/link$`)
)

// storedRepository has the links of a repository in distribution's storage.
type storedRepository struct {
	tags   map[string]storedTag
	tagged map[content.Digest]bool // manifests that have or had a tag

	// The values are the blobs that have the content. They differ from the keys for what was pushed by its SHA-512 digest.
	revisions, layers map[content.Digest]content.Digest
}

type storedTag struct {
	digest content.Digest
	pushed time.Time
}

// readRepositories reads the storage of the distribution registry, which oc-mirror's archives have too. It returns the repositories by
// their complete names, and adds to LeftOut what cannot be read or named.
func (a *Foreign) readRepositories(f *files, n *naming) (map[string]*storedRepository, error) {
	n.used = true // for the registry alone
	a.take(f, func(name string) string {
		if m := registryBlob.FindStringSubmatch(name); m != nil && strings.HasPrefix(m[3], m[2]) {
			return m[1] + ":" + m[3]
		}
		return ""
	})
	for name, err := range f.unreadable {
		a.LeftOut = append(a.LeftOut, LeftOut{name, err.Error()})
	}
	repos := map[string]*storedRepository{}
	for name := range f.all {
		if m := registryLink.FindStringSubmatch(name); m != nil && (m[2] == "" || content.ValidTag(m[2])) {
			repo := n.storedRepository(m[1])
			if repos[repo] == nil {
				repos[repo] = &storedRepository{map[string]storedTag{}, map[content.Digest]bool{}, map[content.Digest]content.Digest{},
					map[content.Digest]content.Digest{}}
			}
			a.readLink(f, repo, repos[repo], m)
		}
	}
	for name, repo := range repos {
		if len(repo.revisions)+len(repo.tags) == 0 {
			delete(repos, name)
		} else if _, err := parseName(name + ":latest"); err != nil {
			a.LeftOut = append(a.LeftOut, LeftOut{name, fmt.Sprintf("%v: copy its images to a valid name, in lower case", errors.Unwrap(err))})
			delete(repos, name)
		}
	}
	slices.SortFunc(a.LeftOut, func(x, y LeftOut) int { return strings.Compare(x.Image, y.Image) })
	if len(repos)+len(a.LeftOut) == 0 {
		return nil, errors.New("it has a registry's blobs, but no image names; " + joinOCMirror)
	}
	return repos, nil
}

// readLink adds the file that registryLink has matched.
func (a *Foreign) readLink(f *files, name string, repo *storedRepository, match []string) {
	file, tag, isCurrent, isRevision := match[0], match[2], match[3] == "current", match[4] == "_manifests/revisions"
	own, _ := content.ParseDigest(match[5] + ":" + match[6])
	target, err := content.ParseDigest(strings.TrimSpace(string(f.read(file))))
	isDamaged := err != nil || own != target && !own.IsZero() && own.Algorithm() == target.Algorithm()
	const damaged = "its link file is damaged, or this user cannot read it"
	switch {
	case tag == "" && own.IsZero():
	case isDamaged && isCurrent:
		a.LeftOut = append(a.LeftOut, LeftOut{name + ":" + tag, damaged})
	case isDamaged && isRevision:
		a.LeftOut = append(a.LeftOut, LeftOut{name + "@" + own.String(), damaged})
	case isDamaged: // The images that need such a layer report it.
	case tag != "":
		repo.tagged[target] = true
		if isCurrent {
			repo.tags[tag] = storedTag{target, f.tagTimes[file]}
		}
	case isRevision:
		repo.revisions[own] = target
	default:
		repo.layers[own] = target
	}
}

// claimStored claims the images of a registry that is not taken over. Overwritten ones are left out.
func (a *Foreign) claimStored(repos map[string]*storedRepository) {
	orphans := a.partsOfDeleted(repos)
	for name, repo := range repos {
		for tag, t := range repo.tags {
			if _, isRevision := repo.revisions[t.digest]; isRevision || a.objects[t.digest] != nil { // otherwise it was deleted
				a.claim(name+":"+tag, a.describe(t.digest))
			}
		}
		parts := a.partsOf(maps.Keys(repo.revisions))
		for d := range repo.revisions {
			switch {
			case !a.fields(d).Subject.IsZero(): // it is imported with its subject
				a.name("", a.describe(d))
			case !repo.tagged[d] && !parts[d] && !orphans[d] && a.objects[d] != nil: // it was pushed by its digest, or its tag was deleted
				a.claim(name+"@"+d.String(), a.describe(d))
			}
		}
	}
}

// partsOfDeleted returns the platforms of indexes that are in no repository any more. Deleting an index leaves them behind.
func (a *Foreign) partsOfDeleted(repos map[string]*storedRepository) map[content.Digest]bool {
	deleted := maps.Clone(a.found)
	for _, repo := range repos {
		for d := range repo.revisions {
			delete(deleted, d)
		}
	}
	return a.partsOf(maps.Keys(deleted))
}
