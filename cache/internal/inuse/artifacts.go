package inuse

import (
	"cmp"
	"context"
	"slices"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// An artifact, such as a Helm chart, a database or a model, is in use once a client fetches one of its files. Clients may take one file
// of many, so it consists only of the parts that are stored or that they have requested, and nothing else of it is ever downloaded.

// isArtifact reports whether a record is of such an artifact: no node runs it, and no builder has used it. Whoever lists an artifact has
// asked for all of it, and runtimes pull all of one that they mount, so those count as images.
func (r *Record) isArtifact() bool {
	return r.Newest().OnlyBuilt && r.Built.IsZero() && !r.isOnList()
}

// filesOf returns the files of a stored artifact. Images have none, and neither have signatures and attestations, which belong to an image.
func (in *inspector) filesOf(d Digest) (files []Entry) {
	doc := in.store.PeekManifest(d)
	if doc == nil || slices.ContainsFunc(doc.Children, func(c manifest.Child) bool { return c.Layer }) {
		return nil
	}
	fields := doc.Fields()
	isNoFile := func(e Entry) bool {
		return isDocument(e) || e.Digest == fields.Config.Digest || !fields.Subject.IsZero()
	}
	return slices.DeleteFunc(entriesOf(doc), isNoFile)
}

// interpretFile records the use of an artifact if a tool's request for a blob is one.
func (o *observer) interpretFile(ctx context.Context, s sighted, recent map[Ref][]Ref) {
	d := s.manifest.Digest
	files := o.filesOf(d)
	i := slices.IndexFunc(files, func(e Entry) bool { return e.Digest == s.blob })
	if i < 0 {
		o.renewArtifact(ctx, s)
		return
	}
	if o.wasPurged(s) {
		return
	}
	parts := state{manifests: []Entry{{Digest: d}}, blobs: files[i : i+1]}
	if _, isPart := o.indexesWith(ctx, s.manifest, recent)[s.last.Digest]; isPart || s.last.Digest == d {
		o.recordArtifact(s.last.tag, s.last.Found, parts, s.isBulk)
	} else if !o.renewArtifact(ctx, s) {
		o.recordArtifact(s.manifest, store.Found{Digest: d}, parts, s.isBulk)
	}
}

// renewArtifact looks for a blob among the artifacts in use in its repository, as their names resolve now, and reports whether it has
// recorded a use. A load balancer may have sent the client's earlier requests to other members.
func (o *observer) renewArtifact(ctx context.Context, s sighted) bool {
	records := slices.DeleteFunc(o.records.In(s.manifest.Repository()), func(x *Record) bool { return !x.isArtifact() })
	slices.SortFunc(records, func(a, b *Record) int { // tags have no digest, and come first: they follow the artifact's next version
		return cmp.Or(cmp.Compare(a.Digest.Key(), b.Digest.Key()), b.Used.Compare(a.Used))
	})
	for _, x := range records[:min(len(records), maxRecent)] {
		a, err := o.client.Preview(ctx, Request{Ref: x.Ref(), DryRun: content.InOutage})
		if err != nil {
			continue
		}
		blobs := o.stateOf(ctx, target{x.Ref().At(a.Digest), everyone}).blobs
		if i := slices.IndexFunc(blobs, func(e Entry) bool { return e.Digest == s.blob }); i > 0 { // the first one is the config
			o.recordArtifact(x.Ref(), a.Found, state{blobs: blobs[i : i+1]}, s.isBulk)
			return true
		}
	}
	return false
}

// recordArtifact records that a client has got a for a name, and has requested some parts. A large file may not have arrived yet, and the
// artifact must not look complete without it.
func (o *observer) recordArtifact(name Ref, a store.Found, parts state, isBulk bool) {
	o.recordUse(Request{Ref: name, Builder: true}, a, "", isBulk) // like a builder, the client does not run what it gets
	x := o.records.Find(name)
	if !x.isArtifact() || x.Newest().Digest != a.Digest || slices.Contains(x.Stored.Parts, parts.blobs[0].Digest) {
		return
	}
	parts.manifests = append(parts.manifests, Entry{Digest: a.Digest, Size: a.Size})
	stored := x.Stored.with(parts)
	stored.At = system.Later(o.now(), stored.At.Add(1)).UTC()
	o.records.amend(x, func(next *Record) { next.Stored = stored })
}
