// Package inspect says what is in an image and what belongs to it: platforms, layers, signatures, SBOMs and attestations.
package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// Image is an image with what belongs to it.
type Image struct {
	Image     string     `json:"image"`
	Digest    string     `json:"digest"`
	MediaType string     `json:"media_type"`
	Platforms []Platform `json:"platforms"`
	Attached  []Attached `json:"attached"`
}

// Platform is the image for one platform.
type Platform struct {
	Platform string  `json:"platform"`
	Digest   string  `json:"digest"`
	Size     int64   `json:"size_bytes"`
	Layers   []Layer `json:"layers"`
	Missing  bool    `json:"missing,omitempty"` // its manifest is not there, so the layers are not known
	// NotStored says that it is missing only because fetching it would cost a pull. What belongs to it is not looked for.
	NotStored bool `json:"not_stored,omitempty"`
}

// Layer is a layer of an image.
type Layer struct {
	Digest    string `json:"digest"`
	MediaType string `json:"media_type"`
	Size      int64  `json:"size_bytes"`
}

// reader reads an image from a registry.
type reader struct {
	src  content.Source
	repo content.Ref
	read map[string]content.Manifest // by digest; they need not be requested again
}

// Read reads an image, but none of its layers.
func Read(ctx context.Context, src content.Source, ref content.Ref) (i Image, err error) {
	r := reader{src: src, repo: ref.Repository(), read: map[string]content.Manifest{}}
	a, top, err := r.document(ctx, ref)
	if err != nil {
		return i, err
	}
	i = Image{Image: ref.String(), Digest: a.Digest.String(), MediaType: a.MediaType, Platforms: []Platform{}, Attached: []Attached{}}
	if len(top.Manifests) == 0 {
		r.read[i.Digest] = top
		top.Manifests = []content.Descriptor{{Digest: a.Digest, DigestText: i.Digest}}
	}
	top.Manifests = distinct(top.Manifests)
	names := map[string]string{} // platforms by the digests of their manifests
	for _, d := range top.Manifests {
		if d.Annotations[referenceType] != "" {
			continue
		}
		p, err := r.platform(ctx, d)
		if err != nil {
			return i, err
		}
		i.Platforms = append(i.Platforms, p)
		names[p.Digest] = p.Platform
	}
	i.Attached, err = r.attached(ctx, i, top.Manifests, names)
	return i, err
}

// distinct removes the entries of an index that repeat an earlier one.
func distinct(entries []content.Descriptor) []content.Descriptor {
	seen := map[string]bool{}
	return slices.DeleteFunc(entries, func(d content.Descriptor) bool {
		key := fmt.Sprint(d.DigestText, d.Platform, d.Annotations[referenceDigest])
		isRepeated := seen[key]
		seen[key] = true
		return isRepeated
	})
}

// document reads a manifest or a list of referrers.
func (r reader) document(ctx context.Context, ref content.Ref) (a content.Answer, m content.Manifest, err error) {
	a, text, err := content.ReadAll(ctx, r.src, ref, content.MaxManifest)
	if err != nil {
		return a, m, err
	}
	if m, err = content.ReadManifest(text); err != nil {
		return a, m, fmt.Errorf("%s is not a manifest: %w", ref, err)
	}
	return a, m, nil
}

// manifest reads the manifest with a digest.
func (r reader) manifest(ctx context.Context, digest string) (m content.Manifest, err error) {
	if m, ok := r.read[digest]; ok {
		return m, nil
	}
	d, err := content.ParseDigest(digest)
	if err == nil {
		_, m, err = r.document(ctx, r.repo.At(d))
	}
	if err == nil && r.read != nil {
		m.Manifests = nil // the entries of a nested index are not shown
		r.read[digest] = m
	}
	return m, err
}

func (r reader) platform(ctx context.Context, d content.Descriptor) (p Platform, err error) {
	m, err := r.manifest(ctx, d.DigestText)
	notStored := errors.Is(err, content.ErrNotHeld)
	missing := notStored || errors.Is(err, content.ErrNotFound)
	if err != nil && !missing {
		return p, err
	}
	p = Platform{Digest: d.DigestText, Size: m.Config.Size, Layers: []Layer{}, Missing: missing, NotStored: notStored}
	for _, l := range m.Layers {
		p.Size += l.Size
		p.Layers = append(p.Layers, Layer{l.DigestText, l.MediaType, l.Size})
	}
	if d.Platform == nil && (m.Config.MediaType == content.TypeConfig || strings.HasPrefix(m.Config.MediaType, "application/vnd.docker.")) {
		var config content.Platform
		if config, err = r.config(ctx, m.Config); err != nil && !errors.Is(err, content.ErrNotFound) {
			return p, err
		}
		d.Platform = &config
	}
	if d.Platform != nil {
		p.Platform = d.Platform.String()
	}
	return p, nil
}

// config reads the platform of an image that no index describes.
func (r reader) config(ctx context.Context, d content.Descriptor) (p content.Platform, err error) {
	text, err := r.blob(ctx, d.DigestText, content.MaxManifest)
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	return p, err
}

// blob reads a blob of a limited size.
func (r reader) blob(ctx context.Context, digest string, most int64) ([]byte, error) {
	d, err := content.ParseDigest(digest)
	if err != nil {
		return nil, err
	}
	_, text, err := content.ReadAll(ctx, r.src, r.repo.Blob(d), most)
	return text, err
}
