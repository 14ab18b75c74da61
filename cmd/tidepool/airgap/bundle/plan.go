package bundle

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

// Request says what to export.
type Request struct {
	Source    content.Source
	Images    []Wanted
	Platforms []warm.Platform // for images with several platforms; none: all
	Have      Holdings        // what the receiver has already; nil: nothing
	Absent    []LeftOut       // names that no images were found for, such as a range of versions without a match

	Deltas  content.DeltaSource // asked for the differences of layers from those of Earlier; nil: layers stay whole
	Earlier []Wanted            // images that the receiver has, each with its digest, those that it got last first

	// UnpackedDeltas says that the receiver also reads the deltas of zstd and uncompressed layers.
	UnpackedDeltas bool

	Backup *Backup  // nil: the bundle is none
	Gaps   []string // registries whose indexes may lack platforms, so that a missing one is no damage

	whole      map[content.Digest]bool // layers whose deltas could not be read
	prefetched *atomic.Int64           // bytes of small blobs
}

// Wanted is an image to export.
type Wanted struct {
	Name   content.Ref    // with a tag or a digest
	Digest content.Digest // of the tag's content; zero: what the source says

	platforms []warm.Platform // instead of those of the request
	lacks     []Object        // what a site lacks of it, see Want
}

// Holdings is what a receiver has.
type Holdings interface {
	// Has reports whether the receiver has a blob, and in which repository ("docker.io/library/alpine"). It is empty if
	// that is not known, or the one that needs the blob.
	Has(d content.Digest) (repository string, ok bool)
}

// LeftOut is an image that a bundle does not have, or not whole.
type LeftOut struct {
	Image string `json:"image"`
	Error string `json:"error"`
}

// Plan is what a bundle will have.
type Plan struct {
	LeftOut  []LeftOut // images that are not in it, or not whole
	Warnings []string  // about images that are in it

	request   Request
	lost      map[content.Digest]error // blobs that could not be read while the bundle was written
	images    []Image
	absent    []string // names of images that are left out
	contents  []Object
	origin    map[content.Digest]content.Ref // where to read a blob
	bodies    map[content.Digest][]byte      // of manifests, and of blobs that are small or embedded in them
	referrers []Object
	listed    map[content.Digest]bool // what contents has

	deltas     []Delta
	deltaNames map[content.Digest]content.Delta // by the digests of the deltas

	lacksRecalled bool // an image is left out because it is recalled
}

const (
	planImages = 4 // that are looked up at a time
	planBlobs  = 8 // of one image that the source is asked for at a time
)

// NewPlan finds all that belongs to the images. An image that fails is left out.
func NewPlan(ctx context.Context, r Request) (*Plan, error) {
	r.whole = map[content.Digest]bool{}
	return newPlan(ctx, r, map[content.Digest]error{})
}

func newPlan(ctx context.Context, r Request, lost map[content.Digest]error) (*Plan, error) {
	r.prefetched = new(atomic.Int64)
	found := make([]*found, len(r.Images))
	var g errgroup.Group
	g.SetLimit(planImages)
	for n, w := range r.Images {
		g.Go(func() error {
			found[n] = r.forImage(w).findAvailable(content.WithAsking(ctx), w, lost)
			return nil
		})
	}
	_ = g.Wait() // no function returns an error
	p := &Plan{request: r, lost: lost, LeftOut: slices.Clone(r.Absent), deltaNames: map[content.Digest]content.Delta{},
		origin: map[content.Digest]content.Ref{}, bodies: map[content.Digest][]byte{}, listed: map[content.Digest]bool{}}
	for _, x := range r.Absent {
		p.absent = append(p.absent, x.Image)
	}
	for n, f := range found {
		p.add(r.forImage(r.Images[n]).withAttached(f.Contents), r.Images[n], f)
	}
	p.addPinned(ctx)
	isBlob := func(o Object) bool { return o.Type == "" }
	blobs := slices.DeleteFunc(slices.Clone(p.contents), func(o Object) bool { return !isBlob(o) })
	p.contents = append(slices.DeleteFunc(p.contents, isBlob), blobs...) // a receiver reads the manifests first
	if r.Deltas != nil {
		p.useDeltas(ctx)
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return p, nil
}

// found is what the source has of an image.
type found struct {
	warm.Contents
	platforms  []warm.Platform
	lacks      map[content.Digest]bool   // blobs that the source does not have
	embedded   map[content.Digest][]byte // blobs that have been read, or that only their manifests have
	unsuited   string                    // a warning if the only platform is not the requested one
	unattached error                     // why signatures or other attachments may be missing
	err        error
}

// find looks up an image and its blobs.
func (r Request) find(ctx context.Context, w Wanted, lost map[content.Digest]error) *found {
	name := w.Name
	if !w.Digest.IsZero() {
		name = name.At(w.Digest)
	}
	f := &found{lacks: map[content.Digest]bool{}, embedded: map[content.Digest][]byte{}, platforms: r.Platforms}
	if w.platforms != nil {
		f.platforms = w.platforms
	}
	c, err := warm.ContentsOf(ctx, r.Source, name, f.platforms)
	if err == nil && r.Backup == nil { // a backup has all that is stored, and nothing can be stored under an invalid digest
		err = c.Invalid
	}
	f.Contents, f.err = c, err
	if err == nil {
		f.err = r.withAttached(c).findBlobs(ctx, name, f, lost)
		f.unsuited = r.checkOnlyPlatform(ctx, name, f)
	}
	return f
}

// Images returns the number of images that the bundle will have.
func (p *Plan) Images() int { return len(p.images) }

// has is what Have says of a blob.
func (r Request) has(d content.Digest) (repository string, ok bool) {
	if r.Have == nil {
		return "", false
	}
	return r.Have.Has(d)
}

// add adds an image to the plan.
func (p *Plan) add(r Request, w Wanted, f *found) {
	name := w.Name
	if f.err != nil {
		p.LeftOut = append(p.LeftOut, LeftOut{name.String(), f.err.Error()})
		p.addAbsent(w)
		p.lacksRecalled = p.lacksRecalled || errors.Is(f.err, content.ErrRecalled)
		return
	}
	if f.unsuited != "" {
		p.Warnings = append(p.Warnings, name.String()+" "+f.unsuited)
	}
	i := Image{Name: name.String(), Digest: f.Image.Digest, Missing: f.Missing}
	if len(i.Missing) > 0 && slices.Contains(r.Gaps, name.Registry) {
		p.Warnings = append(p.Warnings, i.Name+" is exported as it is stored, without "+strings.Join(i.Missing, ", "))
		i.Missing = nil
	}
	for _, b := range f.Blobs {
		if f.lacks[b.Digest] && !b.Foreign { // clients download a foreign one elsewhere
			i.Missing = append(i.Missing, b.Digest.String())
		}
	}
	// A manifest without all of its blobs is left out, like a platform that was not chosen.
	whole := slices.DeleteFunc(f.Manifests, func(m warm.Manifest) bool {
		return needs(m.Body, func(d content.Digest) bool { return slices.Contains(i.Missing, d.String()) })
	})
	if len(i.Missing) > 0 {
		p.LeftOut = append(p.LeftOut, LeftOut{i.Name, "parts of it are missing: " + strings.Join(i.Missing, ", ")})
	}
	if len(i.Missing) == 0 && f.unattached != nil {
		p.LeftOut = append(p.LeftOut, LeftOut{i.Name, "it is exported, but signatures or other attachments may be missing: " + f.unattached.Error()})
	}
	isWhole := func(d content.Digest) bool {
		return slices.ContainsFunc(whole, func(m warm.Manifest) bool { return m.Digest == d })
	}
	if !isWhole(i.Digest) {
		p.addAbsent(w)
		return
	}
	for _, x := range f.platforms {
		i.Platforms = append(i.Platforms, x.String())
	}
	for _, m := range whole {
		i.Manifests = append(i.Manifests, p.manifest(m))
	}
	for _, b := range f.Blobs {
		if !f.lacks[b.Digest] {
			i.Blobs = append(i.Blobs, p.blob(r, name, b.Desc))
		}
	}
	maps.Copy(p.bodies, f.embedded)
	for _, t := range f.Tags {
		if isWhole(t.Digest) {
			i.Tags = append(i.Tags, Tag{t.Name, t.Digest})
		}
	}
	p.images = append(p.images, i)
}

// addAbsent records that an image is left out, by each name under which a site may have it.
func (p *Plan) addAbsent(w Wanted) {
	p.absent = append(p.absent, w.Name.String())
	if w.Name.Tag != "" && !w.Digest.IsZero() {
		p.absent = append(p.absent, w.Name.At(w.Digest).String())
	}
}

// list adds an object to the contents once.
func (p *Plan) list(o Object) (added bool) {
	if p.listed[o.Digest] {
		return false
	}
	p.listed[o.Digest] = true
	p.contents = append(p.contents, o)
	return true
}

func (p *Plan) manifest(m warm.Manifest) Object {
	o := Object{Digest: m.Digest, Size: m.Size, Type: m.MediaType}
	if p.list(o) {
		p.bodies[m.Digest] = m.Body
		if refers(m.Body) {
			p.referrers = append(p.referrers, o)
		}
	}
	return o
}

// blob adds a blob to the contents, unless the receiver has it.
func (p *Plan) blob(r Request, name content.Ref, d content.Desc) Object {
	o := Object{Digest: d.Digest, Size: d.Size}
	if repository, ok := r.has(d.Digest); ok {
		if repository != name.Registry+"/"+name.Repo {
			o.From = repository
		}
		return o
	}
	if p.list(o) {
		p.origin[d.Digest] = name.Blob(d.Digest)
	}
	return o
}

// needs reports whether a manifest has a blob for which lost is true.
func needs(body []byte, lost func(content.Digest) bool) bool {
	m, err := content.ReadManifest(body)
	return err == nil && slices.ContainsFunc(m.AllBlobs(), func(d content.Descriptor) bool { return lost(d.Digest) })
}

// refers reports whether a manifest refers to another one.
func refers(body []byte) bool {
	m, err := content.ReadManifest(body)
	return err == nil && !m.Subject.IsZero()
}
