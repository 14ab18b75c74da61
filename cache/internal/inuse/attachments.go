package inuse

import (
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// signatureTypes are the referrers of an attestation that Docker pulls with it.
var signatureTypes = []string{"application/vnd.dev.cosign.artifact.sig.v1+json", "application/vnd.dev.sigstore.bundle.v0.3+json"}

// danglingHint begins the hints that a repository lacks an attestation that its index lists, as it does after some tools have copied it.
const danglingHint = "dangling\x00"

func (in *inspector) isDangling(attestation Ref) bool {
	return in.catalog.Hint(danglingHint+attestation.String()) != ""
}

// attachments returns the known signatures, attestations and referrers of an image's manifests, and adds its referrers lists to s. The
// repository's owner holds those lists and tags itself.
func (in *inspector) attachments(image int, x subject, s *state) (all []wanted) {
	if x.record == nil {
		return nil
	}
	attach := func(d Digest, size int64, isOptional bool) {
		all = append(all, wanted{image, Entry{Digest: d, Kind: content.KindManifest, Size: size}, isOptional})
	}
	for _, m := range s.manifests {
		for _, tag := range content.AttachedTags(m.Digest) {
			if known, ok := in.catalog.Tag(Request{Ref: x.image.Tagged(tag)}); ok {
				attach(known.Digest, known.Size, true)
			}
		}
		for _, referrer := range in.referrers(x, m, s) {
			if !referrer.Digest.IsZero() {
				attach(referrer.Digest, referrer.Size, !m.isAttestation() || !slices.Contains(signatureTypes, referrer.ArtifactType))
			}
		}
	}
	return all
}

// referrers returns the list of a manifest, if clients have fetched it or are going to.
func (in *inspector) referrers(x subject, m Entry, s *state) []content.Descriptor {
	if in.policy.ByCaller(x.image.Registry) { // each caller has lists of its own, which are not served in an outage
		return nil
	}
	list := in.lastReferrers(x.image.Referrers(m.Digest))
	wasFetched := !list.Digest.IsZero() && (in.disk.Holds(list.Digest) || slices.Contains(x.record.Stored.Parts, list.Digest))
	if wasFetched {
		s.lists = append(s.lists, Entry{Digest: list.Digest, Size: list.Size})
		if doc := in.store.PeekDocument(content.KindReferrers, list.Digest); doc != nil {
			return doc.Fields().Manifests
		}
	}
	if wasFetched || m.isAttestation() {
		s.missing = append(s.missing, Entry{Digest: m.Digest, Kind: content.KindReferrers})
	}
	return nil
}

// lastReferrers describes the last known list of referrers, even if its content was evicted. It is zero if there is none.
func (in *inspector) lastReferrers(list Ref) content.Desc {
	if record, ok := in.catalog.Tag(Request{Ref: list}); ok {
		return record.Desc
	}
	return in.permissions.Tags.Known(Request{Ref: list}).Desc
}
