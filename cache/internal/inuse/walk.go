package inuse

import (
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

const (
	// maxNesting is how deep a blob can be in an index: it is in an image, that in an index, and that in another one.
	maxNesting = 3

	// partsAtOnce is how many parts one question to the other members has.
	partsAtOnce = 4000
)

// target is an image, and the clients for which it has to be complete.
type target struct {
	image    Ref
	audience audience
}

// subject is an image to inspect.
type subject struct {
	target
	record     *Record // nil: signatures and referrers do not matter
	asRecorded bool    // if all recorded parts are there, the manifests need not be read
}

// isPartial reports whether clients need only the parts that they have fetched. That is known only of the version that they got last.
func (x subject) isPartial() bool {
	return x.record.isArtifact() && x.image.Digest == x.record.Newest().Digest
}

// state is what is stored of an image.
type state struct {
	manifests, blobs []Entry // that it needs, as far as its manifests are there to tell
	lists            []Entry // its referrers lists, by the digest of their content
	missing          []Entry // a referrers list has the digest of its subject here
	lapsed           []Entry // the missing parts that lack only a permission
	isExposed        bool    // there is no room to protect a part
	isLazy           bool    // a client reads a missing layer in ranges
	needsDownload    bool    // a missing part lacks more than a permission
	isUncertain      bool    // a member has not replied
}

func (s state) isComplete() bool { return len(s.missing) == 0 && len(s.manifests) > 0 }

// wanted is a part that an image needs.
type wanted struct {
	image int
	Entry
	isOptional bool // it belongs to a signature, a referrer or an artifact, and is needed only if a client has fetched it
}

// stateOf inspects one image, without its signatures.
func (in *inspector) stateOf(ctx context.Context, at target) state {
	return in.inspect(ctx, []subject{{target: at}})[0]
}

// walk finds out what some images consist of for their clients, and how much of that is stored. It goes level by level, so that each
// level takes one question to the other members.
type walk struct {
	images     []subject
	states     []state
	survey     func(context.Context, Question) (found Reply, isCertain bool)
	isDangling func(attestation Ref) bool // optional
}

// inspect walks some images, with their attachments, through all that the cluster would serve in an outage.
func (in *inspector) inspect(ctx context.Context, images []subject) []state {
	w := walk{images, make([]state, len(images)), in.survey, in.isDangling}
	var recorded, attached []wanted
	for i, x := range images {
		recorded = append(recorded, in.recordedParts(i, x, &w.states[i])...)
	}
	w.visit(ctx, recorded, false)
	roots := w.roots()
	w.descend(ctx, roots)
	for _, root := range roots {
		attached = append(attached, in.attachments(root.image, images[root.image], &w.states[root.image])...)
	}
	w.descend(ctx, attached)
	return w.states
}

// roots starts over with the images that are not known to be complete, and returns their top manifests.
func (w walk) roots() (all []wanted) {
	for i, x := range w.images {
		if !w.states[i].isComplete() {
			w.states[i] = state{}
			all = append(all, wanted{image: i, Digest: x.image.Digest, Kind: content.KindManifest})
		}
	}
	return all
}

// recordedParts returns the parts of an image that was found complete before, or nothing if it has to be walked.
func (in *inspector) recordedParts(image int, x subject, s *state) (all []wanted) {
	if !x.asRecorded || x.record.Stored.Complete != x.image.Digest || x.record.Stored.Platforms != string(x.audience) {
		return nil
	}
	stored := x.record.Stored
	for i, d := range stored.Parts {
		switch {
		case i < stored.Manifests+stored.Blobs:
			all = append(all, wanted{image: image, Entry: stored.entry(i)})
		case in.disk.Holds(d):
			s.lists = append(s.lists, stored.entry(i))
		default:
			return nil
		}
	}
	return all
}

func (w walk) descend(ctx context.Context, level []wanted) {
	for range maxNesting + 1 {
		level = w.visit(ctx, level, true)
	}
	for _, part := range level { // nested too deeply for any runtime
		w.states[part.image].missing = append(w.states[part.image].missing, part.Entry)
	}
}

// visit adds some parts to the states of their images. With contents, it returns the parts that they need in turn.
func (w walk) visit(ctx context.Context, parts []wanted, contents bool) (next []wanted) {
	for chunk := range slices.Chunk(parts, partsAtOnce) {
		q := Question{Contents: contents, Parts: make([]Ref, len(chunk))}
		for i, part := range chunk {
			q.Parts[i] = part.in(w.images[part.image].image)
		}
		found, isCertain := w.survey(ctx, q)
		for i, part := range chunk {
			if !found[i].Servable && w.isDispensable(part) || !w.states[part.image].add(part.Entry, found[i], isCertain) {
				continue
			}
			x := w.images[part.image]
			for _, entry := range x.audience.needs(found[i].Entries) {
				next = append(next, wanted{part.image, entry, part.isOptional || x.isPartial()})
			}
		}
	}
	return next
}

// isDispensable reports whether an outage would change nothing for clients if a part is missing.
func (w walk) isDispensable(part wanted) bool {
	x := w.images[part.image]
	if part.isOptional {
		return !slices.Contains(x.record.Stored.Parts, part.Digest)
	}
	return part.isAttestation() && w.isDangling != nil && w.isDangling(part.in(x.image))
}

func (e Entry) isAttestation() bool { return !e.Subject.IsZero() }

// add adds a part, and reports whether it is new.
func (s *state) add(part Entry, found Holding, isCertain bool) bool {
	list := &s.blobs
	if part.Kind == content.KindManifest {
		list = &s.manifests
	}
	if len(*list) >= manifest.MaxChildren {
		s.missing = append(s.missing[:min(len(s.missing), manifest.MaxChildren)], part)
		return false
	}
	if slices.ContainsFunc(*list, func(e Entry) bool { return e.Digest == part.Digest }) { // platforms may share layers
		return false
	}
	*list = append(*list, part)
	s.isExposed = s.isExposed || found.Exposed
	if !found.Servable {
		s.missing = append(s.missing, part)
		s.isLazy = s.isLazy || found.Ranged
		s.needsDownload = s.needsDownload || !found.Lapsed
		s.isUncertain = s.isUncertain || !isCertain
		if found.Lapsed {
			s.lapsed = append(s.lapsed, part)
		}
	}
	return true
}

func isDocument(e Entry) bool { return e.Kind != content.KindBlob }

// in returns the name of the part in a repository.
func (e Entry) in(repo Ref) Ref {
	return Ref{Registry: repo.Registry, Repo: repo.Repo, Kind: e.Kind, Digest: e.Digest}
}
