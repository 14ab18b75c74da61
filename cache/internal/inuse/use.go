package inuse

import (
	"cmp"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

type clientRepo struct {
	client string
	repo   Ref
}

// tagUse is what a client got for a tag.
type tagUse struct {
	tag Ref
	store.Found
}

// counts reports whether a request is a client's use of an image. A scanner gets images that no node may run.
func (u *Tracker) counts(req Request) bool {
	if u == nil || req.Exempt || req.Urgency() != content.Interactive {
		return false
	}
	return (req.Client != "" || req.DryRun != 0) && policy.IsForClient(req)
}

// isCached reports whether a digest that a name resolves to is an image of another registry. Pushed ones need no registry.
func (u *Tracker) isCached(name Ref, d Digest) bool {
	return u.isUpstreamImage(name, d) && !u.pins.IsFromHere(name.At(d))
}

// isTracked is isCached for a record. A tag stays tracked after a rollback, which holds only the platforms that were stored.
func (u *Tracker) isTracked(x *Record) bool {
	if x.Tag != "" {
		return u.isUpstreamImage(x.Ref(), x.Newest().Digest)
	}
	return u.isCached(x.Ref(), x.Digest)
}

func (u *Tracker) isUpstreamImage(name Ref, d Digest) bool {
	_, attached := content.AttachedTo(name.Tag)
	return !attached && !u.policy.HostedOrInBucket(name.Registry) && !u.catalog.IsBuildCache(d)
}

// Served records that a client gets a manifest. For a runtime and a tag, the record is in force when Served returns: from then on a node
// may run that digest.
func (u *Tracker) Served(req Request, a store.Found) {
	switch {
	case !u.counts(req):
	case req.Ref.Tag != "" && (req.Runtime || req.Builder):
		u.recordUse(req, a, "", false)
		u.recordKind(req.Ref, req.Builder, req.Attests)
	case req.Ref.Tag != "":
		u.lastTags.Add(clientRepo{req.Client, req.Ref.Repository()}, tagUse{req.Ref, a})
	case req.Runtime || req.Builder:
		u.sight(sighting{client: req.Client, manifest: req.Ref, attests: req.Attests})
	}
}

// Fetched records that a client gets a blob after the manifest of an image. Pollers read manifests and configs, but never layers.
func (u *Tracker) Fetched(req Request, image Digest, isBulk bool) {
	switch {
	case !u.counts(req):
	case req.Runtime || req.Builder: // it may have read the manifests of several platforms
		u.sight(sighting{client: req.Client, manifest: req.Ref.Repository(), blob: req.Ref.Digest})
	default:
		u.sight(sighting{client: req.Client, manifest: req.Ref.Repository().At(image), blob: req.Ref.Digest, isBulk: isBulk})
	}
}

// rangedHint begins the hints that a client has read a blob in ranges.
const rangedHint = "ranged\x00"

// Ranged records that a client reads a range of a blob that is not stored. Lazy loading does so, and must not lead to a whole download.
func (u *Tracker) Ranged(req Request) {
	if u.counts(req) && !u.ranged.IsActive(req.Ref.Digest) {
		u.ranged.Begin(req.Ref.Digest, time.Hour)
		u.catalog.LeaveHint(rangedHint+req.Ref.Digest.Key(), "yes")
	}
}

// recordUse records that a client has got a for a tag or a digest. guess is its platform, if that is known.
func (u *Tracker) recordUse(req Request, a store.Found, guess string, isBulk bool) {
	name := req.Ref
	was, now := u.records.Find(name), u.now().UTC()
	if isBulk && IgnoresBulkReads(was) {
		return
	}
	newest, i := was.Newest(), was.IndexOf(a.Digest)
	v := Version{Digest: a.Digest, MediaType: a.MediaType, Size: a.Size, Named: a.AsOf.UTC(), Used: now,
		Chosen: isChosen(a.Reason), OnlyBuilt: req.Builder}
	isFallback := a.Reason.Is(content.NewerUnavailable)
	isOutdated := !v.Chosen && !newest.Chosen && v.Named.Before(newest.Named) // this member has not heard yet that the tag has moved
	keepsOrder := i == 0 || i > 0 && (isFallback || isOutdated)
	isRecorded := keepsOrder && (req.Builder || was.mayRun(a.Digest))
	isRecorded = isRecorded && was.coversRead(isBulk)
	switch {
	case isRecorded && !was.IsDue(was.Versions[i].Used, now) && !was.isRetired(), i < 0 && isFallback:
		return
	case a.Reason.Is(content.TagSetHere) || !u.isCached(name, a.Digest):
		return
	case isFallback:
		v = was.Versions[i]
		v.Used = now
		v.OnlyBuilt = v.OnlyBuilt && req.Builder
	case v.Chosen || newest.Chosen || v.Named.IsZero(): // the registry's times do not order what a rule has chosen
		v.Named = later(now, newest.Named.Add(1))
	case i != 0 && v.Named.Equal(newest.Named):
		v.Named = v.Named.Add(1)
	}
	next := Of(name)
	next.First, next.Used, next.Versions = now, now, []Version{v}
	if was != nil {
		next.Used = later(now, was.Ended.Add(1))
	}
	if was.isRetired() {
		next.Used = later(next.Used, was.Stored.At.Add(1))
	}
	if isBulk {
		next.First = BulkFirst(now)
	} else if was.IsLive(now) {
		next.Uses = was.Uses + 1
	}
	if !was.IsLive(now) || was.Guess == "" {
		seen, _ := u.platforms.Peek(req.Client)
		next.Guess = cmp.Or(guess, seen)
	}
	u.merge(next)
}

// recordKind records that an image has a client with further needs.
func (u *Tracker) recordKind(name Ref, builds, attests bool) {
	if !builds && !attests {
		return
	}
	now := u.now().UTC()
	switch was := u.records.Find(name); {
	case was == nil:
	case builds && now.Sub(was.Built) > 24*time.Hour:
		u.amend(was, func(next *Record) { next.Built = now })
	case attests && now.Sub(was.Attested) > 24*time.Hour:
		u.amend(was, func(next *Record) { next.Attested = now })
	}
}

func (u *Tracker) merge(records ...*Record) {
	if _, err := u.records.Merge(records...); err != nil {
		u.log.Debug("cannot record an image in use", zap.Error(err))
	}
}

// amend adds to the record of an image what change sets.
func (u *Tracker) amend(was *Record, change func(*Record)) {
	next := Of(was.Ref())
	next.Used = was.Used // so that it is void if the record has ended meanwhile
	change(next)
	u.merge(next)
}

// End ends the use of a tag, a digest or all of a repository, as far as it began up to a time.
func (u *Tracker) End(scope Ref, upTo time.Time) {
	if u == nil {
		return
	}
	if last, _ := u.ended.Peek(scope.Repository()); upTo.After(last) {
		u.ended.Add(scope.Repository(), upTo)
	}
	var covered []*Record
	switch {
	case scope == scope.Repository():
		covered = u.records.In(scope)
	case scope.Tag != "":
		covered = append(covered, u.records.Find(scope))
	default:
		covered = slices.DeleteFunc(u.records.withVersion(scope), func(x *Record) bool { return x.Newest().Digest != scope.Digest })
	}
	u.end(covered, upTo)
}

// EndDigests is End for the images that are in use under some digests of a repository. Completion would otherwise undo their purge.
func (u *Tracker) EndDigests(repo Ref, digests []Digest, upTo time.Time) {
	if u == nil {
		return
	}
	var covered []*Record
	for _, d := range digests {
		covered = append(covered, u.records.Find(repo.Repository().At(d)))
	}
	u.end(covered, upTo)
}

func (u *Tracker) end(records []*Record, upTo time.Time) {
	for _, was := range records {
		if was != nil && len(was.Versions) > 0 && !was.Used.After(upTo) {
			u.amend(was, func(next *Record) { next.Ended = upTo.UTC() })
		}
	}
}

// Deleted ends the use of a tag that its registry has deleted. A listed tag stays, at risk, because new nodes will still request it.
func (u *Tracker) Deleted(tag Ref) {
	if u != nil && !cmp.Or(u.records.Find(tag), &Record{}).isOnList() {
		u.End(tag, u.now())
	}
}

// LastNamed returns what the registry named for a tag when a node last got it, at whichever member; zero: that is not known. A member
// that has just taken over the tag may know nothing else, or only an earlier digest. A single server needs it only for a lost record.
func (u *Tracker) LastNamed(req Request) (a store.Found) {
	if u == nil || u.options.Peers == nil && !u.mayHaveLostRecord(req) {
		return a
	}
	if req.Caller != "" || req.Ref.Tag == "" || u.policy.ByCaller(req.Ref.Registry) {
		return a
	}
	if v := u.records.Find(req.Ref).Newest(); !v.Chosen && !v.Digest.IsZero() {
		a.Desc = content.Desc{MediaType: v.MediaType, Digest: v.Digest, Size: v.Size}
		a.AsOf = v.Named
	}
	return a
}

// releasedHint begins the hints that a tag's record was dropped on purpose. They are lost together with the other metadata.
const releasedHint = "released\x00"

// Released records the end of a tag's rollback. The digest that nodes last got from the registry is the one that was rolled back, so it must
// not stand in for the tag's record.
func (u *Tracker) Released(tag Ref) {
	if u != nil {
		u.catalog.LeaveHint(releasedHint+tag.String(), "yes")
	}
}

func (u *Tracker) mayHaveLostRecord(req Request) bool {
	return !u.permissions.Tags.Known(req).Exists() && u.catalog.Hint(releasedHint+req.Ref.String()) == ""
}

// HasPart reports whether a manifest or a blob belongs to an image that is in use in its repository, at whichever member.
func (u *Tracker) HasPart(part Ref) bool {
	if u == nil {
		return false
	}
	now := u.now()
	return slices.ContainsFunc(u.records.In(part), func(x *Record) bool {
		return x.IsLive(now) && (x.IndexOf(part.Digest) >= 0 || slices.Contains(x.Stored.Parts, part.Digest))
	})
}

// HasServed reports whether any member has served a tag, a digest or anything in a repository to a node.
func (u *Tracker) HasServed(ref Ref) bool {
	return u != nil && (ref.Tag == "" && u.records.Has(ref) || u.records.Find(ref).IsLive(u.now()))
}

// ClusterRecords returns the records of all members, or nothing outside a cluster.
func (u *Tracker) ClusterRecords() []*Record {
	if u == nil || u.options.Peers == nil {
		return nil
	}
	return u.records.All()
}

// isChosen reports whether a reason says that a tag gives something other than what its registry names.
func isChosen(r *content.Reason) bool { return r != nil && r.Cause != "" }
