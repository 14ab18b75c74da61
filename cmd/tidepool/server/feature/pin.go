package feature

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// Pin is the record of a pin or a rollback, as the bucket and backups have it.
type Pin = shared.Statement[PinnedImage]

// PinsList is the name of the shared list of these records.
const PinsList = "pins"

// ManualOwner is the owner of pins made by hand.
const ManualOwner = "operator"

// PinKeeper backs up and restores the pins and rollbacks of the whole cluster.
type PinKeeper interface {
	// All returns the records, including those of removals, and the members that did not respond.
	All(ctx context.Context) (all []Pin, silent []string)
	// Offer returns those of some records that no member has carried out, and that no later decision has replaced.
	Offer(ctx context.Context, pins []Pin) (wanted []Pin, err error)
	// PinnedAs returns the image to which an operator has pinned a tag at any member, and when the tag had it; zero: none.
	PinnedAs(tag content.Ref) (content.Digest, time.Time)
	// Apply carries out a record. See cache.Cache.Stage for open.
	Apply(ctx context.Context, p Pin, open func(cache.Part) (io.ReadCloser, error)) error
}

// PinnedImage is the value of a Pin.
type PinnedImage struct {
	Owner      string         `json:"owner"`
	Registry   string         `json:"registry"`
	Repository string         `json:"repository"`
	Tag        string         `json:"tag,omitempty"`
	Digest     content.Digest `json:"digest,omitzero"`
	Parts      []pinnedPart   `json:"parts"`
}

type pinnedPart struct {
	Digest      content.Digest `json:"digest"`
	Size        int64          `json:"size"`
	Type        string         `json:"type,omitempty"`
	IsManifest  bool           `json:"manifest,omitempty"`
	Tag         string         `json:"tag,omitempty"`
	ReferrersOf content.Digest `json:"referrers_of,omitzero"`
	AsOf        time.Time      `json:"as_of,omitzero"`
}

// PinKey returns what the records of a pin are about.
func PinKey(owner string, name content.Ref) string { return owner + " " + name.String() }

// RecordOf returns the record of a pin.
func RecordOf(p cache.Pin) Pin {
	image := PinnedImage{Owner: p.Owner, Registry: p.Ref.Registry, Repository: p.Ref.Repo, Tag: p.Ref.Tag, Digest: p.Ref.Digest}
	for _, x := range p.Parts {
		part := pinnedPart{Digest: x.Digest, Size: x.Size, Type: x.MediaType, IsManifest: x.Ref.Kind == content.KindManifest, Tag: x.Ref.Tag,
			AsOf: x.AsOf.UTC()}
		if x.Ref.Kind == content.KindReferrers {
			part.ReferrersOf = x.Ref.Digest
		}
		image.Parts = append(image.Parts, part)
	}
	return Pin{Of: PinKey(p.Owner, p.Ref), At: p.At.UTC(), Value: image}
}

// Name returns the tag or the digest that is pinned.
func (i PinnedImage) Name() content.Ref {
	return content.Ref{Registry: i.Registry, Repo: i.Repository, Kind: content.KindManifest, Tag: i.Tag, Digest: i.Digest}
}

// PinOf is the reverse of RecordOf.
func PinOf(record Pin) cache.Pin {
	p := cache.Pin{Ref: record.Value.Name(), Owner: record.Value.Owner, At: record.At}
	repo := p.Ref.Repository()
	for _, x := range record.Value.Parts {
		part := cache.Part{Ref: repo.Blob(x.Digest), MediaType: x.Type, Digest: x.Digest, Size: x.Size, AsOf: x.AsOf}
		switch {
		case x.Tag != "":
			part.Ref = repo.Tagged(x.Tag)
		case !x.ReferrersOf.IsZero():
			part.Ref = repo.Referrers(x.ReferrersOf)
		case x.IsManifest:
			part.Ref = repo.At(x.Digest)
		}
		p.Parts = append(p.Parts, part)
	}
	return p
}

// DecisionOf returns the pin of a record. If the record says that it was removed, the pin has no parts and the time of the removal.
func DecisionOf(record Pin) (p cache.Pin, isValid bool) {
	if !record.Undone {
		p = PinOf(record)
		return p, len(p.Parts) > 0 && p.Check() == nil
	}
	space := strings.LastIndexByte(record.Of, ' ') // such a record has only its key
	name, digest, _ := strings.Cut(record.Of[space+1:], "@")
	registry, rest, _ := strings.Cut(name, "/")
	repo, tag, _ := strings.Cut(rest, ":")
	p = cache.Pin{Owner: record.Of[:max(space, 0)], At: record.At}
	p.Ref = content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest, Tag: tag}
	p.Ref.Digest, _ = content.ParseDigest(digest) // zero for a tag
	return p, PinKey(p.Owner, p.Ref) == record.Of
}
