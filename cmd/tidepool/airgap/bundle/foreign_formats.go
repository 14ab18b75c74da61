package bundle

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/compressed"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// take adds the files whose names have the digest of their content.
func (a *Foreign) take(f *files, digest func(name string) string) {
	for name := range f.all {
		if d, err := content.ParseDigest(digest(name)); err == nil {
			a.objects[d] = f.get(name)
		}
	}
}

// readLayout reads an OCI image layout.
func (a *Foreign) readLayout(f *files) error {
	a.take(f, func(name string) string { return strings.Replace(strings.TrimPrefix(name, "blobs/"), "/", ":", 1) })
	doc := f.read("hauler-index.json") // which has what hauler leaves out of the other one
	if doc == nil {
		doc = f.read("index.json")
	}
	index, err := content.ReadManifest(doc)
	if err != nil {
		return fmt.Errorf("its index.json cannot be read: %w", err)
	}
	for d, m := range a.found {
		if !m.Subject.IsZero() && a.objects[d] != nil { // cosign save does not list the referrers that it writes
			a.name("", a.describe(d))
		}
	}
	var listed []content.Digest
	for _, d := range index.Manifests {
		listed = append(listed, d.Digest)
	}
	parts := a.partsOf(slices.Values(listed)) // oras lists them too
	for _, d := range index.Manifests {
		switch {
		case d.Digest.IsZero():
			return fmt.Errorf("its index.json cannot be read: %.80q is not a supported digest", d.DigestText)
		case haulerEnd(d) != "":
			a.haulerSignatures = append(a.haulerSignatures, d)
		case a.refers(d), layoutName(d) == "" && parts[d.Digest]:
			a.name("", d)
		default:
			a.claim(layoutName(d), d)
		}
	}
	return a.readSaved(f, a.onlySaved(f, index))
}

// onlySaved returns the images of manifest.json that the index lacks. docker 25 and later write both files, and list an image that was
// saved by its digest or its ID only in manifest.json.
func (a *Foreign) onlySaved(f *files, index content.Manifest) (images []dockerImage) {
	if json.Unmarshal(f.read("manifest.json"), &images) != nil {
		return nil
	}
	configs, seen := map[content.Digest]bool{}, map[content.Digest]bool{}
	for todo := slices.Clone(index.Manifests); len(todo) > 0; todo = todo[1:] {
		if d := todo[0].Digest; !seen[d] {
			m := a.fields(d)
			seen[d], configs[m.Config.Digest], todo = true, true, append(todo, m.Manifests...)
		}
	}
	return slices.DeleteFunc(images, func(i dockerImage) bool {
		config := f.read(path.Clean(i.Config))
		return config == nil || configs[content.Sum(config)]
	})
}

// layoutName returns the name of an entry of index.json, as it is written there.
func layoutName(d content.Descriptor) string {
	return cmp.Or(d.Annotations[containerd], d.Annotations[refName])
}

// haulerKind is the annotation in which hauler says what an entry is. A signature has the name of its image there.
const haulerKind = "kind"

// refers reports whether a manifest refers to another one, so that it needs no name.
func (a *Foreign) refers(d content.Descriptor) bool {
	return !a.fields(d.Digest).Subject.IsZero() && (layoutName(d) == "" || strings.Contains(d.Annotations[haulerKind], "/referrers"))
}

// haulerEnd returns the end of the tag of a signature that hauler stored; empty if it is something else.
func haulerEnd(d content.Descriptor) string {
	for kind, end := range map[string]string{"/sigs/": ".sig", "/atts/": ".att", "/sboms/": ".sbom"} {
		if strings.Contains(d.Annotations[haulerKind]+"/", kind) {
			return end
		}
	}
	return ""
}

// haulerTag returns the name of a signature by that of its image.
func (a *Foreign) haulerTag(image string, d content.Descriptor) string {
	signed := cmp.Or(d.Annotations["hauler.dev/subject-digest"], a.tags[image].String())
	ref, err := parseName(image)
	if err != nil {
		return image
	}
	return ref.Registry + "/" + ref.Repo + ":" + strings.Replace(signed, ":", "-", 1) + haulerEnd(d)
}

// readSaved reads what docker save wrote before version 25, and podman save. It has no manifests, so the images get new
// ones.
func (a *Foreign) readSaved(f *files, images []dockerImage) error {
	for _, i := range images {
		config := f.read(path.Clean(i.Config))
		var doc struct {
			RootFS struct {
				DiffIDs []content.Digest `json:"diff_ids"`
			}
		}
		if err := json.Unmarshal(config, &doc); err != nil || len(doc.RootFS.DiffIDs) != len(i.Layers) {
			return fmt.Errorf("the config %.80q of %q does not match its layers", i.Config, i.RepoTags)
		}
		layers := []content.Descriptor{}
		for l, name := range i.Layers {
			d, err := a.savedLayer(f.get(path.Clean(name)), doc.RootFS.DiffIDs[l])
			if err != nil {
				return fmt.Errorf("layer %.80q: %w", name, err)
			}
			layers = append(layers, d)
		}
		d, err := a.image(config, layers)
		if err != nil {
			return err
		}
		a.rebuilt[content.Sum(config)] = true
		if len(i.RepoTags) == 0 {
			i.RepoTags = []string{""}
		}
		for _, text := range i.RepoTags {
			a.claim(text, d)
		}
	}
	return nil
}

// layerEnds are the ends of the media types of compressed layers, by their compressed.Format.
var layerEnds = map[string]string{"gzip": "+gzip", "zstd": "+zstd"}

// savedLayer adds a layer. Of one that is not compressed, the config has the digest.
func (a *Foreign) savedLayer(r *io.SectionReader, diff content.Digest) (content.Descriptor, error) {
	switch {
	case diff.IsZero():
		return content.Descriptor{}, errors.New("the config has no digest for it")
	case r == nil: // its image is left out
		return content.Descriptor{MediaType: typeLayer, Digest: diff}, nil
	}
	d := content.Descriptor{MediaType: typeLayer, Digest: diff, Size: r.Size()}
	if format := compressed.Format(bufio.NewReaderSize(io.NewSectionReader(r, 0, r.Size()), 16)); format != "" {
		end := layerEnds[format]
		if end == "" {
			return d, fmt.Errorf("it is compressed with %s, which registries do not support", format)
		}
		sum := content.Sum(nil).Hash()
		if _, err := io.Copy(sum, io.NewSectionReader(r, 0, r.Size())); err != nil {
			return d, err
		}
		digest, err := content.ParseDigest(fmt.Sprintf("sha256:%x", sum.Sum(nil)))
		if err != nil {
			return d, err
		}
		d.MediaType, d.Digest = typeLayer+end, digest
	}
	a.objects[d.Digest] = r
	return d, nil
}

// readSkopeo reads the directories that skopeo writes for dir: and by sync: one for each image, named after it by sync.
func (a *Foreign) readSkopeo(f *files) error {
	a.take(f, func(name string) string {
		hex, _, _ := strings.Cut(path.Base(name), ".")
		return "sha256:" + hex
	})
	for _, name := range f.lookUp("version") {
		dir := path.Dir(name)
		body := f.read(path.Join(dir, "manifest.json"))
		if body == nil || !strings.HasPrefix(string(f.read(name)), "Directory Transport Version") {
			continue
		}
		a.claim(strings.TrimPrefix(dir, "."), a.describe(a.put(body)))
	}
	return nil
}

// imgpkgImage is an entry of the manifest.json of imgpkg: an image or an index, with the bytes of manifests and configs.
type imgpkgImage struct {
	Image      *imgpkgManifest
	ImageIndex *imgpkgIndex
}

type imgpkgManifest struct {
	Refs             []string
	Tag              string
	Config, Manifest struct{ MediaType, Raw string }
}

type imgpkgIndex struct {
	Refs           []string
	Tag            string
	MediaType, Raw string
	Images         []imgpkgManifest
	Indexes        []imgpkgIndex
}

// readImgpkg reads what imgpkg copy --to-tar writes.
func (a *Foreign) readImgpkg(f *files, docs []byte) error {
	var images []imgpkgImage
	if err := json.Unmarshal(docs, &images); err != nil {
		return fmt.Errorf("its manifest.json cannot be read: %w", err)
	}
	a.take(f, func(name string) string {
		digest, _, _ := strings.Cut(name, ".")
		return strings.Replace(digest, "-", ":", 1)
	})
	for _, i := range images {
		switch {
		case i.Image != nil:
			a.imgpkgNames(a.imgpkgManifest(*i.Image), i.Image.Refs, i.Image.Tag)
		case i.ImageIndex != nil:
			a.imgpkgNames(a.imgpkgIndex(*i.ImageIndex), i.ImageIndex.Refs, i.ImageIndex.Tag)
		default:
			return errNoArchive
		}
	}
	return nil
}

func (a *Foreign) imgpkgManifest(m imgpkgManifest) content.Descriptor {
	a.put([]byte(m.Config.Raw))
	return content.Descriptor{MediaType: m.Manifest.MediaType, Digest: a.put([]byte(m.Manifest.Raw)), Size: int64(len(m.Manifest.Raw))}
}

func (a *Foreign) imgpkgIndex(i imgpkgIndex) content.Descriptor {
	for _, m := range i.Images {
		a.imgpkgManifest(m)
	}
	for _, x := range i.Indexes {
		a.imgpkgIndex(x)
	}
	return content.Descriptor{MediaType: i.MediaType, Digest: a.put([]byte(i.Raw)), Size: int64(len(i.Raw))}
}

// imgpkgNames names an image by its references, which have digests, and its tag.
func (a *Foreign) imgpkgNames(d content.Descriptor, refs []string, tag string) {
	if len(refs) == 0 {
		refs = []string{""}
	}
	for _, ref := range refs {
		if repo, _, ok := strings.Cut(ref, "@"); ok && tag != "" {
			ref = repo + ":" + tag
		}
		a.claim(ref, d)
	}
}
