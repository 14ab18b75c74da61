package inuse

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/policy"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// observer turns clients' requests into records. A runtime's request for a tag is recorded immediately. Requests by digest are queued as
// sightings, and interpreted in the tracker's next pass (sightings.go).
type observer struct {
	*inspector
	replan func() // asks the tracker for another pass

	seen      bounded.Cooldowns[bounded.Fingerprint] // recent sightings, whose repetition says nothing new
	ranged    bounded.Cooldowns[Digest]              // blobs that were recently marked as read in ranges
	lastTags  simplelru.LRUCache[clientRepo, tagUse] // of clients whose use counts only once they fetch more of the image
	platforms simplelru.LRUCache[string, string]     // by client
	ended     simplelru.LRUCache[Ref, time.Time]     // when a use last ended in a repository
	pulls     map[clientRepo]*pull                   // used only by interpretSightings, so it needs no lock

	mu        sync.Mutex
	sightings []sighted
}

const (
	maxClients   = 1 << 13
	maxSightings = 1 << 14
)

func newObserver(in *inspector, replan func()) *observer {
	return &observer{
		inspector: in, replan: replan,
		seen: bounded.NewCooldowns[bounded.Fingerprint](maxSightings), ranged: bounded.NewCooldowns[Digest](maxSightings),
		lastTags: bounded.NewLRU[clientRepo, tagUse](maxClients), platforms: bounded.NewLRU[string, string](maxClients),
		ended: bounded.NewLRU[Ref, time.Time](maxClients), pulls: map[clientRepo]*pull{},
	}
}

type clientRepo struct {
	client string
	repo   Ref
}

// tagUse is what a client got for a tag, or what a runtime was offered for a tag or a digest.
type tagUse struct {
	tag Ref
	store.Found
	offeredTo *Request // nil unless it was only offered
}

// isClientUse reports whether a request is a client's use of an image. A scanner gets images that no node may run.
func isClientUse(req Request) bool {
	if req.Exempt || req.Urgency() != content.Interactive {
		return false
	}
	return (req.Client != "" || req.DryRun != 0) && policy.IsForClient(req)
}

func (o *observer) served(req Request, a store.Found) {
	switch {
	case !isClientUse(req):
	case req.Ref.Tag != "" && (req.Runtime || req.Builder):
		o.recordUse(req, a, "", false)
		o.recordKind(req.Ref, req.Builder, req.Attests)
	case req.Ref.Tag != "" && o.isLocal(req.Ref.At(a.Digest)): // it may be deleted, and so look cached, by the time of its layers
		o.lastTags.Remove(clientRepo{req.Client, req.Ref.Repository()})
	case req.Ref.Tag != "":
		o.lastTags.Add(clientRepo{req.Client, req.Ref.Repository()}, tagUse{tag: req.Ref, Found: a})
	case req.Runtime || req.Builder:
		o.sight(sighting{client: req.Client, manifest: req.Ref, attests: req.Attests})
	}
}

func (o *observer) offered(req Request, a store.Found) {
	isRuntimeUse := isClientUse(req) && (req.Runtime || req.Builder)
	if !isRuntimeUse || o.records.Find(req.Ref).IsLive(o.now()) {
		o.served(req, a)
		return
	}
	key := clientRepo{req.Client, req.Ref.Repository()}
	if last, _ := o.lastTags.Peek(key); req.Ref.Tag == "" && last.offeredTo != nil && last.Digest == a.Digest {
		return // containerd reads the index by the digest that it was told for the tag
	}
	client := Request{Ref: req.Ref, Client: req.Client, Builder: req.Builder, Attests: req.Attests}
	o.lastTags.Add(key, tagUse{tag: req.Ref, Found: a, offeredTo: &client})
}

func (o *observer) fetched(req Request, image Digest, isBulk bool) {
	switch {
	case !isClientUse(req), image.IsZero() && (req.Runtime || req.Builder):
	case req.Runtime || req.Builder: // it may have read the manifests of several platforms
		o.sight(sighting{client: req.Client, manifest: req.Ref.Repository(), blob: req.Ref.Digest})
	default:
		o.sight(sighting{client: req.Client, manifest: req.Ref.Repository().At(image), blob: req.Ref.Digest, isTool: true, isBulk: isBulk})
	}
}

// rangedHint begins the hints that a client has read a blob in ranges.
const rangedHint = "ranged\x00"

func (o *observer) readRange(req Request) {
	if isClientUse(req) && !o.ranged.IsActive(req.Ref.Digest) {
		o.ranged.Begin(req.Ref.Digest, time.Hour)
		o.catalog.LeaveHint(rangedHint+req.Ref.Digest.Key(), "yes")
	}
}

// recordKind records that an image has a client with further needs.
func (o *observer) recordKind(name Ref, builds, attests bool) {
	if !builds && !attests {
		return
	}
	now := o.now().UTC()
	switch was := o.records.Find(name); {
	case was == nil:
	case builds && now.Sub(was.Built) > 24*time.Hour:
		o.records.amend(was, func(next *Record) { next.Built = now })
	case attests && now.Sub(was.Attested) > 24*time.Hour:
		o.records.amend(was, func(next *Record) { next.Attested = now })
	}
}

func (o *observer) end(scope Ref, upTo time.Time) {
	if last, _ := o.ended.Peek(scope.Repository()); upTo.After(last) {
		o.ended.Add(scope.Repository(), upTo)
	}
	var covered []*Record
	switch {
	case scope == scope.Repository():
		covered = o.records.In(scope)
	case scope.Tag != "":
		covered = append(covered, o.records.Find(scope))
	default:
		covered = slices.DeleteFunc(o.records.withVersion(scope), func(x *Record) bool { return x.Newest().Digest != scope.Digest })
	}
	o.endRecords(covered, upTo)
}

func (o *observer) endDigests(repo Ref, digests []Digest, upTo time.Time) {
	var covered []*Record
	for _, d := range digests {
		covered = append(covered, o.records.Find(repo.Repository().At(d)))
	}
	o.endRecords(covered, upTo)
}

func (o *observer) endRecords(records []*Record, upTo time.Time) {
	for _, was := range records {
		if was != nil && len(was.Versions) > 0 && !was.Used.After(upTo) {
			o.records.amend(was, func(next *Record) { next.Ended = upTo.UTC() })
		}
	}
}

// isChosen reports whether a reason says that a tag gives something other than what its registry names.
func isChosen(r *content.Reason) bool { return r != nil && r.Cause != "" }
