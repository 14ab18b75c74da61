package admit

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// containerd stops at a denial only while it resolves a name. If it is denied a platform of an index that it was served, it gets that platform
// from the registry. So the recall of a platform holds only if the indexes that contain it are recalled too.

// RecalledPlatform is a recalled platform of an index that is still served.
type RecalledPlatform struct {
	Index    Digest `json:"index"`
	Platform string `json:"platform,omitempty"` // such as linux/arm64
	Digest   Digest `json:"digest"`
	Image    string `json:"image"` // as it was recalled
	Reason   string `json:"because"`
}

// IndexRecalls returns incomplete records for the known indexes that contain a manifest, at any level. Each denies only the index itself: its
// other platforms may well be part of the corrected image.
func (r *Recalls) IndexRecalls(platform Digest) (records []Recall) {
	found := []Digest{platform}
	for i := 0; i < len(found); i++ {
		for _, index := range r.indexesOf(found[i]) {
			if !slices.Contains(found, index) {
				found = append(found, index)
				manifests, _ := r.catalog.Contents(index)
				records = append(records, Recall{Digest: index.String()}.With(texts(manifests), texts(manifests), nil))
			}
		}
	}
	return records
}

// indexesOf returns the known indexes that list a manifest, and nothing for a blob, which may have many thousands of parents.
func (r *Recalls) indexesOf(d Digest) []Digest {
	parents := r.catalog.ParentsOf(d)
	isListed := func(part manifest.Child) bool { return part.Digest == d && part.Kind == content.KindManifest }
	for _, parent := range parents {
		if parts := r.catalog.PartsOf(parent); len(parts) > 0 {
			if slices.ContainsFunc(parts, isListed) {
				return parents
			}
			break
		}
	}
	return nil
}

// RecalledPlatformsOf returns the recalled platforms of a stored index, unless the index is denied.
func (r *Recalls) RecalledPlatformsOf(index Ref) (all []RecalledPlatform) {
	set := r.List.Current.Load().For(index.Registry)
	if set == nil || index.Digest.IsZero() {
		return nil
	}
	doc := r.store.PeekDocument(content.KindManifest, index.Digest)
	if doc == nil || r.ofDocument(set, doc) != nil {
		return nil
	}
	for _, child := range doc.Children {
		if by := set.Refused(child.Digest); by != nil {
			all = append(all, RecalledPlatform{Index: index.Digest, Platform: doc.Platforms()[child.Digest.String()], Digest: child.Digest,
				Image: by.Image, Reason: by.Reason})
		}
	}
	return all
}

// RecalledPlatforms returns the platforms that were recalled here and belong to a stored index that is still served.
func (r *Recalls) RecalledPlatforms() (all []RecalledPlatform) {
	for _, record := range r.List.Records() {
		d, err := content.ParseDigest(record.Digest)
		if err != nil || record.Undone {
			continue
		}
		for _, index := range r.indexesOf(d) {
			platforms := r.RecalledPlatformsOf(Ref{Digest: index})
			if i := slices.IndexFunc(platforms, func(p RecalledPlatform) bool { return p.Digest == d }); i >= 0 {
				all = append(all, platforms[i])
			}
		}
	}
	return all
}
