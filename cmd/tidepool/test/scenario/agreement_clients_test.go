package scenario

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/containerd/platforms"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// clientModel is the sequence of requests that a client sends for an image.
type clientModel struct {
	agent   string
	pings   bool // it sends credentials only if /v2/ asks for them, and GETs the name; others resolve it by HEAD, and answer any 401
	attests bool
}

var (
	// containerd, core/remotes/docker: Resolve in resolver.go, then Fetch for each descriptor that the content store lacks.
	containerdModel = clientModel{agent: "containerd/v2.1.4"}
	// moby, daemon/containerd/image_pull.go: containerd's resolver, and referrersForPull adds the attestation and its signatures.
	dockerModel = clientModel{agent: "docker/29.1.3 go/go1.25.5 os/linux containerd-client/2.2.0 storage-driver/overlayfs", attests: true}
	// containers/image, docker: detectProperties in docker_client.go, then ensureManifestIsLoaded in docker_image_src.go.
	podmanModel = clientModel{agent: "containers/5.36.1 (github.com/containers/image)", pings: true}
	// BuildKit, util/imageutil/config.go: containerd's resolver up to the config. It fetches layers only if its own cache misses.
	buildKitModel = clientModel{agent: "buildkit/v0.26"}
)

// modelPull is one pull.
type modelPull struct {
	clientModel
	via                     func() *pool
	address, user, platform string
	repository              string // as the client names it
	hasLayers               bool
	sendsCredentials        bool
}

func (p *modelPull) request(method, path string) answered {
	headers := []string{"User-Agent", p.agent, "X-Forwarded-For", p.address}
	if p.sendsCredentials {
		headers = append(headers, as(p.user)...)
	}
	a := p.via().do(method, path, headers...)
	mayAnswer := p.user != "" && !p.sendsCredentials && (!p.pings || path == "/v2/")
	if a.status == http.StatusUnauthorized && mayAnswer {
		p.sendsCredentials = true
		return p.request(method, path)
	}
	return a
}

func (p *modelPull) fetch(method, kind, name string) (answered, error) {
	a := p.request(method, "/v2/"+p.repository+"/"+kind+"/"+name)
	if a.status != http.StatusOK || a.err != nil {
		return a, fmt.Errorf("%s %s/%.19s: %v %s %s", method, kind, name, a, a.header.Get("Cache-Status"), a.body)
	}
	return a, nil
}

func (p *modelPull) document(kind, name string) (content.Manifest, error) {
	a, err := p.fetch(http.MethodGet, kind, name)
	if err != nil {
		return content.Manifest{}, err
	}
	return content.ReadManifest(a.body)
}

// run returns the digest that a reference has resolved to, also if a later request fails.
func (p *modelPull) run(reference string) (digest string, err error) {
	method := http.MethodHead
	if p.pings {
		p.request(http.MethodGet, "/v2/")
		method = http.MethodGet
	}
	top, err := p.fetch(method, "manifests", reference)
	if err != nil {
		return "", err
	}
	digest = top.header.Get("Docker-Content-Digest")
	if !p.pings {
		if top, err = p.fetch(http.MethodGet, "manifests", digest); err != nil {
			return digest, err
		}
	}
	index, _ := content.ReadManifest(top.body) // publishAttested has written it
	matcher := platforms.Only(platforms.MustParse(p.platform))
	i := slices.IndexFunc(index.Manifests, func(d content.Descriptor) bool { return matcher.Match(platforms.MustParse(d.Platform.String())) })
	if err := p.image(index.Manifests[i]); err != nil || !p.attests || p.hasLayers {
		return digest, err
	}
	return digest, p.attestation(index.Manifests[i+1])
}

func (p *modelPull) image(d content.Descriptor) error {
	m, err := p.document("manifests", d.DigestText)
	if p.hasLayers {
		m.Layers = nil
	}
	for _, blob := range m.AllBlobs() {
		if _, err := p.fetch(http.MethodGet, "blobs", blob.DigestText); err != nil {
			return err
		}
	}
	return err
}

func (p *modelPull) attestation(d content.Descriptor) error {
	if err := p.image(d); err != nil {
		return err
	}
	signatures, err := p.document("referrers", d.DigestText)
	for _, signature := range signatures.Manifests {
		if err := p.image(signature); err != nil {
			return err
		}
	}
	return err
}

// putDocument adds a manifest with one layer to a repository.
func putDocument(o *origintest.Origin, name, tag string, fields, layerFields desc, layer []byte) desc {
	config := fmt.Appendf(nil, `{"of":%q}`, content.Sum(layer))
	o.PutBlob(name, origintest.Bytes(config))
	o.PutBlob(name, origintest.Bytes(layer))
	entry := descOf(layerType, layer)
	maps.Copy(entry, layerFields)
	fields["config"] = descOf(content.TypeConfig, config)
	fields["layers"] = []desc{entry}
	m := manifestOf(fields)
	o.PutManifest(name, tag, imageType, origintest.Bytes(m))
	return descOf(imageType, m)
}

// publishAttested moves the tag 1 to a new attestedIndex.
func publishAttested(o *origintest.Origin, name, version string) content.Digest {
	return o.PutManifest(name, "1", indexType, origintest.Bytes(attestedIndex(o, name, version))).Digest()
}

// attestedIndex publishes the entries of an index as BuildKit writes it, in which a signed attestation follows each platform.
func attestedIndex(o *origintest.Origin, name, version string) []byte {
	const bundle = "application/vnd.dev.sigstore.bundle.v0.3+json"
	var entries []desc
	for _, platform := range []string{"windows/amd64", "linux/amd64", "linux/arm/v6"} {
		text := func(what string) []byte { return []byte(strings.Join([]string{what, name, version, platform}, " ")) }
		image := putDocument(o, name, "", desc{}, nil, bytes.Repeat(text("layer"), 10))
		attestation := putDocument(o, name, "", desc{}, desc{"mediaType": "application/vnd.in-toto+json"}, text("provenance"))
		putDocument(o, name, "", desc{"artifactType": bundle, "subject": attestation}, desc{"mediaType": bundle}, text("signature"))
		image["platform"] = platforms.MustParse(platform)
		attestation["platform"] = desc{"os": "unknown", "architecture": "unknown"}
		attestation["annotations"] = desc{"vnd.docker.reference.type": "attestation-manifest", "vnd.docker.reference.digest": image["digest"]}
		entries = append(entries, image, attestation)
	}
	return indexOf(nil, entries...)
}

// signIn signs an image of any repository, under cosign's tag.
func (s signer) signIn(o *origintest.Origin, name string, image content.Digest) {
	text, _ := json.Marshal(desc{"critical": desc{"image": desc{"docker-manifest-digest": image}, "type": "cosign container image signature"}})
	putDocument(o, name, "sha256-"+image.Hex()+".sig", desc{}, desc{"mediaType": "application/vnd.dev.cosign.simplesigning.v1+json",
		"annotations": desc{"dev.cosignproject.cosign/signature": s.sign(text)}}, text)
}
