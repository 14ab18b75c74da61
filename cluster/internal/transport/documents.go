package transport

import (
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/membership"
)

// Object names content in a JSON document.
type Object struct {
	Registry string `json:"registry"`
	Repo     string `json:"repo"`
	Kind     string `json:"kind"`
	Tag      string `json:"tag,omitempty"`
	Digest   string `json:"digest,omitempty"`
	Size     int64  `json:"size"`
	Callers  bool   `json:"callers,omitempty"` // the registry gets the clients' own logins
}

// ObjectOf encodes a reference.
func ObjectOf(ref content.Ref, size int64) Object {
	return Object{Registry: ref.Registry, Repo: ref.Repo, Kind: ref.Kind.String(), Tag: ref.Tag, Digest: ref.Digest.String(), Size: size}
}

// Ref returns the reference to a blob or a manifest.
func (x Object) Ref() (content.Ref, error) {
	ref, err := x.AnyRef()
	if err == nil && ref.Kind != content.KindBlob && ref.Kind != content.KindManifest {
		err = ErrInvalidRequest
	}
	return ref, err
}

// AnyRef returns the reference to an object of any kind.
func (x Object) AnyRef() (ref content.Ref, err error) {
	ref = content.Ref{Registry: x.Registry, Repo: x.Repo, Tag: x.Tag}
	if ref.Kind, err = content.ParseKind(x.Kind); err != nil {
		return ref, err
	}
	if ref.Digest, err = ParseDigest(x.Digest); err != nil {
		return ref, err
	}
	if x.Size < 0 {
		return ref, ErrInvalidRequest
	}
	return ref, ref.Check()
}

// Pin is a pin with its parts.
type Pin struct {
	Image Object    `json:"image"`
	Owner string    `json:"owner"`
	At    time.Time `json:"at"`
	Parts []part    `json:"parts"`

	Subject string `json:"subject,omitempty"` // of a pushed manifest: the digest that it refers to
	Unused  string `json:"unused,omitempty"`  // why nothing uses pushed content

	FormerTags string `json:"former_tags,omitempty"`
}

type part struct {
	Object
	Is   string    `json:"is,omitempty"` // for a tag: its digest
	Type string    `json:"type,omitempty"`
	AsOf time.Time `json:"as_of,omitzero"`
}

// PinOf encodes a pin.
func PinOf(p cache.Pin) Pin {
	doc := Pin{Image: ObjectOf(p.Ref, 0), Owner: p.Owner, At: p.At, Parts: make([]part, len(p.Parts)), Subject: p.Subject.String(),
		Unused: string(p.Unused), FormerTags: p.FormerTags}
	for i, x := range p.Parts {
		doc.Parts[i] = part{Object: ObjectOf(x.Ref, x.Size), Type: x.MediaType, AsOf: x.AsOf}
		if x.Ref.Mutable() {
			doc.Parts[i].Is = x.Digest.String()
		}
	}
	return doc
}

// Decode decodes doc. Its parts are checked when they are pinned.
func (doc Pin) Decode() (p cache.Pin, err error) {
	p = cache.Pin{Owner: content.OneLine(doc.Owner), At: doc.At, Unused: cache.Unused(content.OneLine(doc.Unused))}
	p.FormerTags = doc.FormerTags
	if p.Ref, err = doc.Image.Ref(); err != nil || p.Owner == "" || len(p.Owner) > maxOwner || p.At.IsZero() {
		return p, errors.Join(ErrInvalidRequest, err)
	}
	if p.Subject, err = ParseDigest(doc.Subject); err != nil {
		return p, err
	}
	for _, x := range doc.Parts {
		y := cache.Part{AsOf: x.AsOf, MediaType: content.OneLine(x.Type), Size: x.Size}
		if y.Ref, err = x.AnyRef(); err != nil {
			return p, err
		}
		y.Digest = y.Ref.Digest
		if y.Ref.Mutable() {
			if y.Digest, err = content.ParseDigest(x.Is); err != nil {
				return p, err
			}
		}
		p.Parts = append(p.Parts, y)
	}
	return p, nil
}

// Scope returns the tag, digest or repository that x describes. For a repository, x has neither tag nor digest.
func (x Object) Scope() (content.Ref, error) {
	whole := x.Tag == "" && x.Digest == ""
	if whole {
		x.Tag = "any"
	}
	ref, err := x.AnyRef()
	if err == nil && ref.Kind != content.KindManifest {
		err = ErrInvalidRequest
	}
	if whole {
		ref.Tag = ""
	}
	return ref, err
}

// ParseDigest parses an optional digest.
func ParseDigest(s string) (content.Digest, error) {
	if s == "" {
		return content.Digest{}, nil
	}
	return content.ParseDigest(s)
}

// maxOwner is the maximum length of a pin's owner: the name of a member, and the owner's name there.
const maxOwner = 2*membership.MaxName + 16
