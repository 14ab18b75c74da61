package sourcetest

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Stock is the content of a registry. A Source under test must serve all of it and nothing else.
type Stock struct {
	Registry string // the name in Refs: "hub.test"
	Repos    []Repo
}

// Origin returns a registry that has the stock.
func (s *Stock) Origin() *origintest.Origin {
	o := origintest.New()
	for _, r := range s.Repos {
		for _, b := range r.Blobs {
			o.PutBlob(r.Name, origintest.Bytes(b.Data).Named(b.Digest))
		}
		for _, m := range r.Manifests {
			o.PutManifest(r.Name, "", m.MediaType, origintest.Bytes(m.Data).Named(m.Digest))
			for _, tag := range m.Tags {
				o.Tag(r.Name, tag, m.Digest)
			}
		}
	}
	return o
}

// Repo is a repository. No two repositories have common content.
type Repo struct {
	Name      string
	Blobs     []Blob
	Manifests []Manifest
}

// Blob is a blob with its digest.
type Blob struct {
	Digest content.Digest
	Data   []byte
}

// Manifest is an image, an index or an artifact.
type Manifest struct {
	Tags      []string
	MediaType string
	Digest    content.Digest
	Data      []byte

	subject content.Digest // the manifest that this one refers to
}

const (
	typeIndex = "application/vnd.oci.image.index.v1+json"
	typeImage = "application/vnd.oci.image.manifest.v1+json"
	typeEmpty = "application/vnd.oci.empty.v1+json"
)

// large is more than the buffers of sockets and readers can hold, so that a body can be closed before its end.
const large = 4<<20 + 17

// tags is the number of tags. It needs several pages if a registry returns ten per page.
const tags = 25

// stock is created only once, because its digests take time.
var stock = sync.OnceValue(func() *Stock {
	return &Stock{Registry: "hub.test", Repos: []Repo{app(), other()}}
})

// app returns the repository that the tests use.
func app() Repo {
	empty := blob([]byte("{}"))
	config := blob([]byte(`{"architecture":"amd64","os":"linux","rootfs":{"type":"layers","diff_ids":[]}}`))
	layer, nothing := blob(origintest.Synthetic(0, large).Bytes()), blob(nil)
	strong := blob512([]byte("named by its sha512"))
	image := manifest(typeImage, document{
		Config: config.descriptor("application/vnd.oci.image.config.v1+json"),
		Layers: []descriptor{*layer.descriptor("application/vnd.oci.image.layer.v1.tar")},
	})
	index := manifest(typeIndex, document{Manifests: []descriptor{image.descriptor()}})
	for i := range tags {
		index.Tags = append(index.Tags, fmt.Sprintf("v1.%02d", i))
	}
	r := Repo{
		Name:      "test/app",
		Blobs:     []Blob{layer, config, empty, nothing, strong},
		Manifests: []Manifest{index, image},
	}
	for i, kind := range []string{"application/x.sbom", "application/x.signature", "application/x.sbom"} {
		subject := index.descriptor()
		m := manifest(typeImage, document{
			ArtifactType: kind, Config: empty.descriptor(typeEmpty), Layers: []descriptor{*empty.descriptor(typeEmpty)},
			Subject: &subject, Annotations: map[string]string{"number": fmt.Sprint(i)},
		})
		m.subject = index.Digest
		r.Manifests = append(r.Manifests, m)
	}
	stronger := manifest(typeImage, document{Annotations: map[string]string{"name": "sha512"}})
	stronger.Digest = sum512(stronger.Data)
	r.Manifests = append(r.Manifests, stronger)
	return r
}

// other returns a repository whose content must not be served for app.
func other() Repo {
	m := manifest(typeImage, document{Annotations: map[string]string{"name": "elsewhere"}})
	m.Tags = []string{"elsewhere"}
	return Repo{Name: "test/other", Blobs: []Blob{blob([]byte("elsewhere"))}, Manifests: []Manifest{m}}
}

type descriptor struct {
	MediaType string         `json:"mediaType"`
	Digest    content.Digest `json:"digest"`
	Size      int            `json:"size"`
}

type document struct {
	SchemaVersion int               `json:"schemaVersion"`
	MediaType     string            `json:"mediaType"`
	ArtifactType  string            `json:"artifactType,omitempty"`
	Config        *descriptor       `json:"config,omitempty"`
	Layers        []descriptor      `json:"layers,omitempty"`
	Manifests     []descriptor      `json:"manifests,omitempty"`
	Subject       *descriptor       `json:"subject,omitempty"`
	Annotations   map[string]string `json:"annotations,omitempty"`
}

func blob(b []byte) Blob    { return Blob{content.Sum(b), b} }
func blob512(b []byte) Blob { return Blob{sum512(b), b} }

func (b Blob) descriptor(mediaType string) *descriptor {
	return &descriptor{mediaType, b.Digest, len(b.Data)}
}

func manifest(mediaType string, d document) Manifest {
	d.SchemaVersion, d.MediaType = 2, mediaType
	b, _ := json.Marshal(d) // it has only strings and numbers
	return Manifest{MediaType: mediaType, Digest: content.Sum(b), Data: b}
}

func (m Manifest) descriptor() descriptor { return descriptor{m.MediaType, m.Digest, len(m.Data)} }

func sum512(b []byte) content.Digest { return origintest.Bytes(b).SHA512().Digest() }

// tagged returns the manifest that has tags.
func (s *Stock) tagged() Manifest {
	return s.Repos[0].Manifests[slices.IndexFunc(s.Repos[0].Manifests, func(m Manifest) bool { return len(m.Tags) > 0 })]
}

// layer returns the large blob.
func (s *Stock) layer() Blob { return s.Repos[0].Blobs[0] }

func (s *Stock) ref(kind content.Kind, d content.Digest) content.Ref {
	return content.Ref{Registry: s.Registry, Repo: s.Repos[0].Name, Kind: kind, Digest: d}
}

func (s *Stock) tag(name string) content.Ref {
	return content.Ref{Registry: s.Registry, Repo: s.Repos[0].Name, Kind: content.KindManifest, Tag: name}
}
