package inuse

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

// Question asks a member what it could serve during an outage. No registry is asked for the answer.
type Question struct {
	Parts    []Ref `json:"parts"`
	Contents bool  `json:"contents,omitempty"` // the entries of manifests are wanted too
	Handed   bool  `json:"handed,omitempty"`   // and whether a node may run them
}

// Reply has a Holding for each part of a Question.
type Reply []Holding

// Holding is what is known of a part.
type Holding struct {
	Servable bool    `json:"servable,omitempty"`
	Exposed  bool    `json:"exposed,omitempty"` // it is servable, and should be protected, but there is no room for that
	Ranged   bool    `json:"ranged,omitempty"`  // a client has read it in ranges
	Lapsed   bool    `json:"lapsed,omitempty"`  // its owner has it, and only needs a new permission
	Handed   bool    `json:"handed,omitempty"`
	Entries  []Entry `json:"entries,omitempty"`
}

// Entry is a part that a manifest needs.
type Entry struct {
	Digest   Digest       `json:"digest"`
	Kind     content.Kind `json:"kind"`
	Size     int64        `json:"size"`
	Platform string       `json:"platform,omitempty"`
	Subject  Digest       `json:"subject,omitzero"` // of an attestation: the entry of the same index that it is about
}

// holdings reports what this member has.
func (in *inspector) holdings(q Question) Reply {
	reply := make(Reply, len(q.Parts))
	for i, part := range q.Parts {
		h := &reply[i]
		if part.Mutable() {
			continue
		}
		h.Handed = q.Handed && in.wasHanded(part)
		// Public content is served without a recorded permission, but only after a request for one has failed, which may take long.
		req := Request{Ref: part}
		h.Servable = in.permissions.ServesIfDown(req) &&
			(in.permissions.Access.IsConfirmed(req) || in.permissions.IsGranted(req) || !in.options.Complete()) &&
			(in.owns(part) || in.options.Peers.IsNear(part) || in.pins.IsFromHere(part))
		h.Exposed = h.Servable && in.plan().isExposed(part.Digest) && in.disk.Pins(part.Digest) == 0
		h.Ranged = !h.Servable && part.Kind == content.KindBlob && in.catalog.Hint(rangedHint+part.Digest.Key()) != ""
		h.Lapsed = !h.Servable && in.owns(part) && in.disk.Holds(part.Digest)
		if q.Contents && part.Kind == content.KindManifest && in.disk.Holds(part.Digest) {
			doc := in.store.PeekManifest(part.Digest)
			h.Entries, h.Servable = entriesOf(doc), h.Servable && doc != nil
		}
	}
	return reply
}

// wasHanded reports whether a node was given a digest, under any name in its repository.
func (in *inspector) wasHanded(image Ref) bool {
	return slices.ContainsFunc(in.records.withVersion(image), func(x *Record) bool { return x.mayRun(image.Digest) })
}

func entriesOf(doc *manifest.Document) (all []Entry) {
	if doc == nil {
		return nil
	}
	var described map[Digest]content.Descriptor
	if slices.ContainsFunc(doc.Children, func(x manifest.Child) bool { return x.Kind == content.KindManifest }) {
		described = map[Digest]content.Descriptor{}
		for _, d := range doc.Fields().Manifests {
			described[d.Digest] = d
		}
	}
	for _, x := range doc.Children {
		e := Entry{Digest: x.Digest, Kind: x.Kind, Size: x.Size}
		d := described[x.Digest]
		if p := d.Platform; p != nil && p.OS != "" && p.OS != "unknown" {
			e.Platform = PlatformName(p.String())
		} else if subject := cmp.Or(d.Annotations["vnd.docker.reference.digest"], d.Annotations["io.containerd.manifest.subject"]); subject != "" {
			e.Subject, _ = content.ParseDigest(subject) // clients ignore an invalid one too
		}
		if !x.Elsewhere {
			all = append(all, e)
		}
	}
	return all
}

// survey says what the cluster has. complete is false if a member has not replied.
func (in *inspector) survey(ctx context.Context, q Question) (all Reply, complete bool) {
	all = in.holdings(q)
	if in.options.Peers == nil {
		return all, true
	}
	var open []int
	rest := Question{Contents: q.Contents, Handed: q.Handed}
	for i, h := range all {
		if !h.Servable || h.Exposed || q.Handed && !h.Handed {
			open, rest.Parts = append(open, i), append(rest.Parts, q.Parts[i])
		}
	}
	if len(open) == 0 {
		return all, true
	}
	replies, complete := in.options.Peers.Survey(ctx, rest)
	for _, reply := range replies {
		for k, theirs := range reply[:min(len(reply), len(open))] {
			h := &all[open[k]]
			if theirs.Servable && (!h.Servable || h.Exposed) {
				h.Exposed = theirs.Exposed
			}
			h.Servable, h.Ranged, h.Handed = h.Servable || theirs.Servable, h.Ranged || theirs.Ranged, h.Handed || theirs.Handed
			h.Lapsed = h.Lapsed || theirs.Lapsed
			if len(h.Entries) == 0 {
				h.Entries = theirs.Entries
			}
		}
	}
	return all, complete
}
