package bundle

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Foreign is an archive that another tool wrote: docker save, podman save, skopeo, ctr images export, oras backup, hauler
// store save, imgpkg copy, oc-mirror, or the storage of a registry.
type Foreign struct {
	*store
	images  []Image
	LeftOut []LeftOut // images that cannot be imported, or not whole; an entry without an Image counts manifests that have no name
	claims  []claim
	files   *files
	remove  func() error // of a temporary copy; nil: there is none

	haulerSignatures []content.Descriptor // which are named after their images

	found   map[content.Digest]content.Manifest // every file that is a manifest, whatever the format says about it
	rebuilt map[content.Digest]bool             // the configs of images that get new manifests
}

var _ Archive = (*Foreign)(nil)

var (
	errNoArchive = errors.New("it is neither a tidepool bundle nor a known image archive format")
	errNoImage   = errors.New("it has no image")
	errTruncated = errors.New("it is truncated")
)

// joinOCMirror is the remedy for an archive of oc-mirror, which splits a large run, and leaves out the blobs of earlier runs.
const joinOCMirror = "oc-mirror spreads images over several archives: unpack all of them into one directory, oldest first, and import that"

// partNumber matches the end of the name of a file that is a piece of an archive, as hauler's haul.tar.zst.001.
var partNumber = regexp.MustCompile(`\.\d{3}$`)

// OpenArchive opens a bundle, or an archive of another tool, also if it is compressed or a pipe; "-" is standard input. With trusted keys
// it must be a bundle that is signed by one of them. faults is what is wrong with it.
func OpenArchive(ctx context.Context, name string, names Names, trusted []ed25519.PublicKey) (a Archive, faults []error, err error) {
	a, faults, err = openPacked(ctx, name, names, trusted)
	if isPiece := errors.Is(err, errTruncated) || errors.Is(err, errNoArchive); isPiece && partNumber.MatchString(name) {
		err = fmt.Errorf("%s: it is only one part of a split archive: join the parts with cat %s.[0-9][0-9][0-9] | tidepool import -",
			name, partNumber.ReplaceAllString(name, ""))
	}
	return a, faults, err
}

func openPacked(ctx context.Context, name string, names Names, trusted []ed25519.PublicKey) (a Archive, faults []error, err error) {
	copied, err := unpack(ctx, name, trusted)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	if copied == nil {
		return openArchive(ctx, name, names, trusted)
	}
	a, faults, err = openArchive(ctx, copied.Name(), names, trusted)
	switch a := a.(type) {
	case *Bundle:
		a.remove, a.files.name = copied.Discard, name // for messages: its file is open
	case *Foreign:
		a.remove = copied.Discard
	default:
		return nil, nil, errors.Join(renamedError{err, copied.Name(), name}, copied.Discard())
	}
	copied.Unlink()
	return a, faults, nil
}

// renamedError is an error about a temporary copy, with the name that the user knows.
type renamedError struct {
	error
	copied, original string
}

func (e renamedError) Error() string {
	return strings.ReplaceAll(e.error.Error(), e.copied, e.original)
}
func (e renamedError) Unwrap() error { return e.error }

func openArchive(ctx context.Context, name string, names Names, trusted []ed25519.PublicKey) (a Archive, faults []error, err error) {
	if fi, err := os.Stat(name); err != nil || !fi.IsDir() {
		b, err := Open(name, trusted)
		if err == nil {
			return b, b.Faults, nil
		}
		if !errors.Is(err, errNoBundle) {
			return nil, nil, err
		}
	}
	if len(trusted) > 0 {
		return nil, nil, fmt.Errorf("%s: %w", name, &SignatureError{"it is not signed"})
	}
	f, err := OpenForeign(ctx, name, names)
	if err != nil {
		return nil, nil, err
	}
	for _, l := range f.LeftOut {
		if l.Image != "" {
			faults = append(faults, fmt.Errorf("%s: %s", l.Image, l.Error))
		}
	}
	return f, faults, nil
}

// OpenForeign opens an archive of another tool.
func OpenForeign(ctx context.Context, name string, names Names) (*Foreign, error) {
	f, err := openFiles(name)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	a := &Foreign{store: newStore(), files: f, rebuilt: map[content.Digest]bool{}}
	if err := a.read(ctx, f, &naming{Names: names}); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", name, err), f.close())
	}
	return a, nil
}

// read takes the objects of the archive, and lists its images.
func (a *Foreign) read(ctx context.Context, f *files, n *naming) (err error) {
	isRegistry := false
	if f.get("index.json") == nil && !isList(f.read("manifest.json")) { // oc-mirror also has layouts, but only as working copies
		if isRegistry, err = f.enterRegistry(); err != nil {
			return err
		}
	}
	if !isRegistry {
		if err := a.readFormat(f); err != nil || f.tooLarge != nil {
			return cmp.Or(f.tooLarge, err)
		}
		return a.listClaimed(ctx, n)
	}
	repos, err := a.readRepositories(f, n)
	if err != nil {
		return err
	}
	if n.isTakeover() {
		return a.takeOver(ctx, repos)
	}
	a.found = f.manifests()
	a.claimStored(repos)
	return a.listClaimed(ctx, n)
}

// listClaimed names the images that the archive's format has claimed, and lists them.
func (a *Foreign) listClaimed(ctx context.Context, n *naming) error {
	if err := a.assignNames(n); err != nil {
		return err
	}
	for _, signature := range a.haulerSignatures {
		a.name(a.haulerTag(n.complete(layoutName(signature)), signature), signature)
	}
	if n.Base != "" && !n.used {
		if err := a.rename(n); err != nil {
			return err
		}
	}
	if err := n.err(); err != nil && (len(a.tags) == 0 || len(n.local) > 0) { // otherwise images without a name are left out
		return err
	}
	return a.list(ctx)
}

// readFormat finds out which tool wrote an archive that is not a registry's storage, and reads it accordingly.
func (a *Foreign) readFormat(f *files) error {
	for _, name := range slices.Sorted(maps.Keys(f.unreadable)) {
		if err := f.unreadable[name]; !errors.Is(err, errUnfollowedLink) { // An image that needs such a link reports it.
			return err
		}
	}
	a.found = f.manifests()
	f.enterSoleArchive()
	if layouts := f.lookUp("oci-layout"); len(layouts) > 1 && f.get("index.json") == nil {
		return fmt.Errorf("it has %d image layouts in directories: unpack it, and specify each of them", len(layouts))
	}
	switch docs := f.read("manifest.json"); {
	case f.get("index.json") != nil:
		return a.readLayout(f)
	case docs != nil && isList(docs):
		var images []dockerImage
		if err := json.Unmarshal(docs, &images); err != nil || len(images) == 0 {
			return errNoArchive
		}
		if images[0].Config == "" {
			return a.readImgpkg(f, docs)
		}
		return a.readSaved(f, images)
	case len(f.lookUp("version")) > 0 && len(f.lookUp("manifest.json")) > 0:
		return a.readSkopeo(f)
	}
	return errNoArchive
}

func isList(doc []byte) bool { return strings.HasPrefix(strings.TrimSpace(string(doc)), "[") }

// list finds all that belongs to each named image. A signature is a part of its image, if the archive has that.
func (a *Foreign) list(ctx context.Context) error {
	r := Request{Source: a.store}
	var signatures []content.Ref
	for _, name := range slices.Sorted(maps.Keys(a.tags)) {
		ref, err := parseName(name)
		if err != nil {
			return err
		}
		switch subject, _ := content.AttachedTo(ref.Tag); {
		case a.objects[subject] != nil && subject != a.tags[name]: // oc-mirror tags an image after its own digest
			signatures = append(signatures, ref)
		case explainMismatch(ref, a.tags[name]) != "":
			a.LeftOut = append(a.LeftOut, LeftOut{name, explainMismatch(ref, a.tags[name])})
		default:
			r.Images = append(r.Images, Wanted{Name: ref})
		}
	}
	if len(r.Images)+len(a.LeftOut)+len(signatures) == 0 {
		return errNoImage
	}
	p, err := a.plan(ctx, r)
	if err != nil {
		return err
	}
	for n := range p.images {
		p.images[n].foreign = true
	}
	if len(p.LeftOut) > 0 && a.files.isFromOCMirror {
		for n := range p.LeftOut {
			p.LeftOut[n].Error += "; " + joinOCMirror
		}
	}
	a.images, a.LeftOut = p.images, append(a.LeftOut, p.LeftOut...)
	a.reportRest(signatures)
	return nil
}

// plan is NewPlan, and adds the blobs that only their manifests have to the objects.
func (a *Foreign) plan(ctx context.Context, r Request) (*Plan, error) {
	p, err := NewPlan(ctx, r)
	if err != nil {
		return nil, err
	}
	for d, body := range p.bodies {
		if a.objects[d] == nil {
			a.objects[d] = io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body)))
		}
	}
	return p, nil
}

// Held implements Archive.
func (a *Foreign) Held() []Image { return a.images }

// Close closes the archive.
func (a *Foreign) Close() error { return closeAll(a.files.close, a.remove) }

// Object implements Archive.
func (a *Foreign) Object(d content.Digest) *io.SectionReader {
	r := a.objects[d]
	if r == nil {
		return nil
	}
	return io.NewSectionReader(r, 0, r.Size())
}

// Check implements Archive.
func (a *Foreign) Check(d content.Digest, moved func(n int)) error {
	isRight, err := verify(a.Object(d), d, moved)
	if err == nil && !isRight {
		err = fmt.Errorf("%s is corrupt in the archive: create the archive again", d)
	}
	return err
}
