package command

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	amd64, arm64 = "linux/amd64", "linux/arm64"
	simLayerSize = 24 << 10 // large enough for a delta
)

// release is one image of the simulated upstream.
type release struct {
	repo       string
	serial     int // later releases have higher ones
	top        content.Descriptor
	platforms  []string
	blobs      map[content.Digest][]byte
	ownLayers  map[string]content.Digest // by platform
	signatures []content.Descriptor      // the layers of its cosign tag
	referrers  []content.Digest
}

func (r *release) name() string { return r.repo + "@" + r.top.Digest.String() }

func (r *release) String() string { return fmt.Sprint("release ", r.serial) }

// publisher plays the registries that a site's images come from.
type publisher struct {
	origin   *origintest.Origin
	random   *rand.Rand
	gzipped  bool                // layers are versions of each other, so that they have deltas
	releases map[string]*release // by repository and digest
	tags     map[string]*release // by complete name
	serial   int
}

func newPublisher(random *rand.Rand, gzipped bool) *publisher {
	return &publisher{origin: origintest.New(), random: random, gzipped: gzipped, releases: map[string]*release{}, tags: map[string]*release{}}
}

func (p *publisher) layer(family uint64, version int) []byte {
	if p.gzipped {
		return origintest.LayerVersion(family, version, 3*simLayerSize)
	}
	data := make([]byte, simLayerSize)
	_, _ = rand.NewChaCha8([32]byte{byte(family), byte(version), byte(version >> 8)}).Read(data)
	return data
}

func (p *publisher) putBlob(r *release, mediaType string, data []byte) content.Descriptor {
	d := p.origin.PutBlob(r.repo, origintest.Bytes(data)).Digest()
	r.blobs[d] = data
	return content.Descriptor{MediaType: mediaType, Digest: d, Size: int64(len(data))}
}

func (p *publisher) putManifest(repo, tag string, m content.Manifest) content.Descriptor {
	m.SchemaVersion = 2
	body, _ := json.Marshal(m)
	d := p.origin.PutManifest(repo, tag, m.MediaType, origintest.Bytes(body)).Digest()
	return content.Descriptor{MediaType: m.MediaType, Digest: d, Size: int64(len(body))}
}

// publish makes a release with a base layer that all repositories share, and points tags at it.
func (p *publisher) publish(repo string, platforms []string, tags ...string) *release {
	const layerType = "application/vnd.oci.image.layer.v1.tar+gzip"
	p.serial++
	r := &release{repo: repo, serial: p.serial, platforms: platforms, blobs: map[content.Digest][]byte{}, ownLayers: map[string]content.Digest{}}
	var manifests []content.Descriptor
	for n, platform := range platforms {
		own := p.putBlob(r, layerType, p.layer(uint64(2*len(repo)+n), p.serial))
		r.top = p.putManifest(repo, "", content.Manifest{MediaType: content.TypeImage,
			Config: p.putBlob(r, content.TypeConfig, fmt.Appendf(nil, `{"serial":%d,"platform":%q}`, p.serial, platform)),
			Layers: []content.Descriptor{p.putBlob(r, layerType, p.layer(1, 1+p.serial/8)), own}})
		entry := r.top
		entry.Platform = &content.Platform{OS: "linux", Architecture: strings.TrimPrefix(platform, "linux/")}
		manifests, r.ownLayers[platform] = append(manifests, entry), own.Digest
	}
	if len(platforms) > 1 {
		r.top = p.putManifest(repo, "", content.NewIndex(manifests))
	}
	p.releases[r.name()] = r
	for _, tag := range tags {
		p.origin.Tag(repo, tag, r.top.Digest)
		p.tags[repo+":"+tag] = r
	}
	return r
}

// sign adds a signature to the release's cosign tag.
func (p *publisher) sign(r *release) {
	payload := fmt.Appendf(nil, "signature %d of %s", len(r.signatures), r.name())
	r.signatures = append(r.signatures, p.putBlob(r, "application/vnd.dev.cosign.simplesigning.v1+json", payload))
	p.putManifest(r.repo, signatureTag(r.top.Digest), content.Manifest{MediaType: content.TypeImage,
		Config: p.putBlob(r, content.TypeConfig, []byte("{}")), Layers: r.signatures})
}

// attest adds a manifest that refers to the release.
func (p *publisher) attest(r *release) {
	payload := fmt.Appendf(nil, "attestation %d of %s", len(r.referrers), r.name())
	r.referrers = append(r.referrers, p.putManifest(r.repo, "", content.Manifest{MediaType: content.TypeImage, ArtifactType: "application/spdx+json",
		Subject: r.top, Config: p.putBlob(r, "application/vnd.oci.empty.v1+json", []byte("{}")),
		Layers: []content.Descriptor{p.putBlob(r, "application/spdx+json", payload)}}).Digest)
}

func signatureTag(image content.Digest) string { return "sha256-" + image.Hex() + ".sig" }

// find returns the release of a tag or a digest.
func (p *publisher) find(name string) *release {
	if r := p.releases[name]; r != nil {
		return r
	}
	return p.tags[name]
}

// loseLayer makes one platform of a release incomplete.
func (p *publisher) loseLayer(r *release) {
	p.origin.Delete(r.repo, r.ownLayers[r.platforms[p.random.IntN(len(r.platforms))]])
}

func (p *publisher) untag(name string) {
	if !strings.Contains(name, "@") {
		repo, tag, _ := strings.Cut(name, ":")
		p.origin.Untag(repo, tag)
	}
}

// repair restores all lost layers and deleted tags.
func (p *publisher) repair() {
	for _, r := range p.releases {
		for _, d := range r.ownLayers {
			p.origin.PutBlob(r.repo, origintest.Bytes(r.blobs[d]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(p.tags)) {
		repo, tag, _ := strings.Cut(name, ":")
		p.origin.Tag(repo, tag, p.tags[name].top.Digest)
	}
}
