package bundle

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The files before the blobs.
const (
	listFile      = "tidepool/bundle.json"
	signatureFile = "tidepool/bundle.json.sig"
	layoutFile    = "oci-layout"
	indexFile     = "index.json"
	dockerFile    = "manifest.json" // what docker load reads, and nobody else
)

// Names of the image specification.
const (
	typeLayer  = "application/vnd.oci.image.layer.v1.tar"
	refName    = "org.opencontainers.image.ref.name" // where skopeo, podman, crane and oras look for an image's name
	containerd = "io.containerd.image.name"          // where containerd does
)

const block = 512 // of a tar archive

// blobPath returns the path of an object in an image layout.
func blobPath(d content.Digest) string { return "blobs/" + d.Algorithm() + "/" + d.Hex() }

// header returns the header of a file in the archive. Equal files have equal headers, so the place of each file follows
// from the list.
func header(name string, size int64, at time.Time) []byte {
	var b bytes.Buffer
	// No error is possible: the format takes every size and every name.
	_ = tar.NewWriter(&b).WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o644, ModTime: at, Format: tar.FormatGNU})
	return b.Bytes()
}

// padding returns the number of bytes after a file of a size.
func padding(size int64) int64 { return (block - size%block) % block }

// end is the end of an archive.
var end = make([]byte, 2*block)

// entry is an object with its place in the archive.
type entry struct {
	Object
	header []byte
	off    int64 // of the header
}

// start returns where the object's bytes begin.
func (e entry) start() int64 { return e.off + int64(len(e.header)) }

// next returns where the next header begins.
func (e entry) next() int64 { return e.start() + e.Size + padding(e.Size) }

// entries returns the places of all objects behind a head of a size, and the size of the archive.
func (l *List) entries(head int64) (all []entry, size int64) {
	for _, o := range l.Contents {
		e := entry{o, header(blobPath(o.Digest), o.Size, l.Created), head}
		all = append(all, e)
		head = e.next()
	}
	return all, head + int64(len(end))
}

// file is a small file before the blobs.
type file struct {
	name string
	body []byte
}

// layout returns the files that make the archive an image layout. referrers are the manifests that refer to others.
func layout(images []Image, referrers []Object, docker []dockerImage) ([]file, error) {
	index, err := json.Marshal(content.NewIndex(descriptors(images, referrers)))
	files := []file{{layoutFile, []byte(`{"imageLayoutVersion":"1.0.0"}`)}, {indexFile, index}}
	if err != nil || len(docker) == 0 {
		return files, err
	}
	list, err := json.Marshal(docker)
	return append(files, file{dockerFile, list}), err
}

// descriptors returns the entries of index.json: images and signatures by their names, and what refers to them without a
// name.
func descriptors(images []Image, referrers []Object) []content.Descriptor {
	all := []content.Descriptor{}
	add := func(o Object, names map[string]string) {
		all = append(all, content.Descriptor{MediaType: o.Type, Digest: o.Digest, Size: o.Size, Annotations: names})
	}
	for _, i := range images {
		ref, err := i.Ref()
		if err != nil {
			continue // there is none in a plan
		}
		byDigest := map[content.Digest]Object{}
		for _, m := range i.Manifests {
			byDigest[m.Digest] = m
		}
		add(byDigest[i.Digest], map[string]string{refName: i.Name, containerd: i.Name})
		for _, t := range i.Tags {
			signature := ref.Tagged(t.Name)
			add(byDigest[t.Digest], map[string]string{refName: signature.String(), containerd: signature.String()})
		}
	}
	for _, o := range referrers {
		add(o, nil)
	}
	return all
}
