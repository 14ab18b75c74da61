package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Attached is something that belongs to an image.
type Attached struct {
	Kind     string `json:"kind"`               // signature, SBOM, attestation or other
	Type     string `json:"type"`               // of the artifact, or of what an attestation says
	Platform string `json:"platform,omitempty"` // empty: all
	Digest   string `json:"digest"`             // of its manifest

	layer string // the digest of its content; empty: the manifest's first layer
}

// The kinds of Attached.
const (
	Signature   = "signature"
	SBOM        = "SBOM"
	Attestation = "attestation"
	Other       = "other"
)

const (
	// BuildKit stores attestations as manifests of the index, with these annotations.
	referenceType, referenceDigest = "vnd.docker.reference.type", "vnd.docker.reference.digest"
	// What an attestation says, as BuildKit and the versions of cosign write it.
	predicateBuildKit, predicateCosign, predicateBundle = "in-toto.io/predicate-type", "predicateType", "dev.sigstore.bundle.predicateType"
	// Part of the media type of a Sigstore bundle, which may be a signature or any attestation.
	sigstoreBundle = "sigstore.bundle"
)

// kindOf returns the kind of something by its type.
func kindOf(text string) string {
	text = strings.ToLower(text)
	has := func(words ...string) bool {
		return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(text, w) })
	}
	switch {
	case has("spdx", "cyclonedx", "sbom", "syft"):
		return SBOM
	case has("simplesigning", "signature", "/sign/", ".sig."):
		return Signature
	case has("in-toto", "slsa", "provenance", "dsse", sigstoreBundle, "attestation", "vuln", "vex"):
		return Attestation
	}
	return Other
}

// attached returns what belongs to an image: manifests of its index, referrers, and tags that are named after it.
func (r reader) attached(ctx context.Context, i Image, manifests []content.Descriptor, platforms map[string]string) (all []Attached, err error) {
	all = []Attached{}
	for _, d := range manifests {
		if d.Annotations[referenceType] == "" {
			continue
		}
		more, err := r.layersOf(ctx, d.DigestText, platforms[d.Annotations[referenceDigest]], Attestation)
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	inIndex := slices.Clone(all)
	subjects := []string{i.Digest}
	for _, p := range i.Platforms {
		if p.Digest != i.Digest && !p.NotStored {
			subjects = append(subjects, p.Digest)
		}
	}
	for _, subject := range subjects {
		d, err := content.ParseDigest(subject)
		if err != nil {
			return nil, err
		}
		platform := ""
		if subject != i.Digest {
			platform = platforms[subject]
		}
		referrers, err := r.referrers(ctx, d, platform)
		if err != nil {
			return nil, err
		}
		tagged, err := r.tagged(ctx, d, platform)
		if err != nil {
			return nil, err
		}
		referrers = slices.DeleteFunc(referrers, func(a Attached) bool { // BuildKit's attestations are referrers too
			return slices.ContainsFunc(inIndex, func(other Attached) bool { return other.Digest == a.Digest })
		})
		all = append(append(all, referrers...), tagged...)
	}
	return all, nil
}

// layersOf returns what the layers of a manifest say. If reading it would cost a pull, it is listed as one thing of the expected kind.
func (r reader) layersOf(ctx context.Context, digest, platform, expected string) (all []Attached, err error) {
	m, err := r.manifest(ctx, digest)
	if errors.Is(err, content.ErrNotHeld) {
		return []Attached{{Kind: expected, Platform: platform, Digest: digest}}, nil
	}
	if errors.Is(err, content.ErrNotFound) { // a file of tidepool export may leave it out
		return nil, nil
	}
	for _, l := range m.Layers {
		what := cmp.Or(l.Annotations[predicateCosign], l.Annotations[predicateBuildKit], l.MediaType)
		all = append(all, Attached{kindOf(what), what, platform, digest, l.DigestText})
	}
	return all, err
}

func (r reader) referrers(ctx context.Context, d content.Digest, platform string) (all []Attached, err error) {
	_, list, err := r.document(ctx, r.repo.Referrers(d))
	if errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrNotHeld) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for _, x := range list.Manifests {
		what := cmp.Or(x.Annotations[predicateBundle], x.ArtifactType)
		// Some clients write the list without the type, with a wrong one, or without the annotation that says what a bundle is.
		if kindOf(what) == Other || strings.Contains(what, sigstoreBundle) {
			m, err := r.manifest(ctx, x.DigestText)
			if err != nil && !errors.Is(err, content.ErrNotFound) && !errors.Is(err, content.ErrNotHeld) {
				return nil, err
			}
			types := append([]string{m.Annotations[predicateBundle], m.ArtifactType, m.Config.MediaType}, mediaTypes(m.Layers)...)
			if i := slices.IndexFunc(types, func(text string) bool { return kindOf(text) != Other }); i >= 0 {
				what = types[i]
			}
			what = cmp.Or(what, m.ArtifactType, m.Config.MediaType)
		}
		all = append(all, Attached{kindOf(what), what, platform, x.DigestText, ""})
	}
	return all, nil
}

func mediaTypes(list []content.Descriptor) (types []string) {
	for _, d := range list {
		types = append(types, d.MediaType)
	}
	return types
}

var kindByEnding = map[string]string{".sig": Signature, ".att": Attestation, ".sbom": SBOM}

// tagged returns what is under tags such as sha256-….sig. The one without an ending has the list of referrers.
func (r reader) tagged(ctx context.Context, d content.Digest, platform string) (all []Attached, err error) {
	for _, tag := range content.AttachedTags(d) {
		if !strings.Contains(tag, ".") || !content.ValidTag(tag) { // a sha512 digest is too long for a tag
			continue
		}
		ref := r.repo.Tagged(tag)
		a, err := r.src.Resolve(ctx, ref, content.Whole)
		if errors.Is(err, content.ErrNotFound) {
			continue
		}
		var more []Attached
		if err == nil {
			more, err = r.layersOf(ctx, a.Digest.String(), platform, cmp.Or(kindByEnding[path.Ext(tag)], Other))
		}
		if err != nil {
			return nil, err
		}
		all = append(all, more...)
	}
	return all, nil
}

// maxSBOM is the size of the longest SBOM that is read.
const maxSBOM = 256 << 20

// ReadSBOM reads the SBOM of an image for a platform, or else one that is for all of them.
func (i Image) ReadSBOM(ctx context.Context, src content.Source, repo content.Ref, platform string) ([]byte, error) {
	var chosen *Attached
	var there []string
	for n, x := range i.Attached {
		if x.Kind != SBOM {
			continue
		}
		if x.Platform != "" {
			there = append(there, x.Platform)
		}
		if x.Platform == platform || x.Platform == "" && chosen == nil || len(i.Platforms) == 1 {
			chosen = &i.Attached[n]
		}
	}
	switch {
	case chosen == nil && len(there) > 0:
		return nil, fmt.Errorf("%s has no SBOM for %s, only for %s", i.Image, platform, strings.Join(slices.Compact(there), ", "))
	case chosen == nil:
		return nil, fmt.Errorf("%s has no SBOM", i.Image)
	}
	r := reader{src: src, repo: repo.Repository()}
	layer := chosen.layer
	if layer == "" {
		m, err := r.manifest(ctx, chosen.Digest)
		if err != nil {
			return nil, err
		}
		if len(m.Layers) == 0 {
			return nil, fmt.Errorf("the SBOM of %s is empty", i.Image)
		}
		layer = m.Layers[0].Digest.String()
	}
	text, err := r.blob(ctx, layer, maxSBOM)
	return unwrapped(text), err
}

// unwrapped returns what an attestation says, or the text itself if it is none.
func unwrapped(text []byte) []byte {
	var plain string
	if json.Unmarshal(text, &plain) == nil { // cosign attests other forms than JSON as text
		return []byte(plain)
	}
	var doc struct {
		Payload      []byte          `json:"payload"`      // of a DSSE envelope
		DSSEEnvelope json.RawMessage `json:"dsseEnvelope"` // of a Sigstore bundle
		Predicate    json.RawMessage `json:"predicate"`    // of an in-toto statement
	}
	if json.Unmarshal(text, &doc) != nil {
		return text // not JSON: tags and values, or XML
	}
	for _, inner := range [][]byte{doc.Payload, doc.DSSEEnvelope, doc.Predicate} {
		if len(inner) > 0 {
			return unwrapped(inner)
		}
	}
	return text
}
