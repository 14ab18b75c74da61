package bundle

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
)

// Want is what a site lacks of images that it has in part. It is a text file of images, each with its digest its
// platforms if they were chosen, and followed by the digests of the blobs to bring. The image's own digest among these means all of them.
type Want struct {
	Images []Wanted
	blobs  map[content.Digest]bool
	asOf   int64 // see List.Completes; 0: the file does not say
}

// asOfLine matches the comment with which tidepool import ends the file.
var asOfLine = regexp.MustCompile(`#\pZ*as of:\pZ*(\d{1,18})`)

var _ Holdings = (*Want)(nil)

// Has implements Holdings: the site has all other blobs of these images, and in the right repositories.
func (w *Want) Has(d content.Digest) (repository string, ok bool) { return "", !w.blobs[d] }

// forImage returns the request for one of its images.
func (r Request) forImage(w Wanted) Request {
	if want, ok := r.Have.(*Want); ok && want.blobs[w.Digest] {
		r.Have = nil
	}
	return r
}

// withAttached returns a request that also brings the blobs of an image's signatures, attestations and SBOMs, if it is for a Want. These
// may have been added since the site wrote it.
func (r Request) withAttached(c warm.Contents) Request {
	want, ok := r.Have.(*Want)
	if !ok {
		return r
	}
	own := map[content.Digest]bool{c.Image.Digest: true}
	for _, m := range slices.Backward(c.Manifests) { // each index before its platforms
		if doc, err := content.ReadManifest(m.Body); err == nil && own[m.Digest] {
			for _, part := range slices.Concat(doc.Manifests, doc.AllBlobs()) {
				own[part.Digest] = true
			}
		}
	}
	more := &Want{blobs: map[content.Digest]bool{}}
	for _, b := range c.Blobs {
		more.blobs[b.Digest] = want.blobs[b.Digest] || !own[b.Digest]
	}
	r.Have = more
	return r
}

// Add adds the image of a failed import, if bringing something again helps.
func (w *Want) Add(r Result) {
	ref, err := r.Ref()
	if err != nil || !r.Incomplete {
		return
	}
	i := Wanted{Name: ref, Digest: r.Digest, lacks: r.Lacks}
	for _, text := range r.Platforms {
		if p, err := warm.ParsePlatform(text); err == nil {
			i.platforms = append(i.platforms, p)
		}
	}
	w.Images = append(w.Images, i)
}

// Write writes the file.
func (w *Want) Write(to io.Writer) error {
	out := bufio.NewWriter(to)
	fmt.Fprintln(out, "# What a site lacks, for tidepool export --want")
	for _, i := range w.Images {
		fmt.Fprint(out, Image{Name: i.Name.String(), Digest: i.Digest}.NameAndDigest())
		for _, p := range i.platforms {
			fmt.Fprint(out, " ", p)
		}
		fmt.Fprintln(out)
		for _, o := range i.lacks {
			fmt.Fprintln(out, o.Digest)
		}
	}
	return out.Flush()
}

// ReadWant reads a file of what a site lacks.
func ReadWant(r io.Reader) (*Want, error) {
	w := &Want{blobs: map[content.Digest]bool{}}
	text, err := readText(r)
	if err != nil {
		return nil, err
	}
	if m := asOfLine.FindSubmatch(text); m != nil {
		w.asOf, _ = strconv.ParseInt(string(m[1]), 10, 64) // it has only digits
	}
	err = readSections(text, func(line string) error {
		words := strings.Fields(line)
		i, err := ParseWanted(words[0])
		if err != nil {
			return err
		}
		for _, text := range words[1:] {
			p, err := warm.ParsePlatform(text)
			if err != nil {
				return err
			}
			i.platforms = append(i.platforms, p)
		}
		w.Images = append(w.Images, i)
		return nil
	}, func(_ string, d content.Digest) { w.blobs[d] = true })
	return w, err
}

// ParseWanted parses the complete name of an image with its digest, as NameAndDigest writes it.
func ParseWanted(name string) (Wanted, error) {
	tagged, digest, _ := strings.Cut(name, "@")
	d, err := content.ParseDigest(digest)
	if err != nil {
		return Wanted{}, fmt.Errorf("%.80q is not an image with its digest: %w", name, err)
	}
	ref, err := parseName(tagged)
	if err != nil { // it has no tag
		ref, err = parseName(name)
	}
	return Wanted{Name: ref, Digest: d}, err
}
