package images

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// row is a tag, an image that has only a Digest, or a repository, which has neither. It has what lists are searched and sorted by.
type row struct {
	Repository string          `json:"repository"`
	Tag        string          `json:"tag,omitempty"`
	Digest     content.Digest  `json:"digest,omitzero"` // zero for a tag in the bucket
	FormerTag  string          `json:"former_tag,omitempty"`
	Stored     int             `json:"stored"` // number of images whose manifests are stored; 0: the row only reports a pull
	Pinned     bool            `json:"pinned,omitempty"`
	Pushed     bool            `json:"pushed,omitempty"`
	Retention  cache.Retention `json:"retention,omitempty"`
	ByHand     bool            `json:"by_hand,omitempty"` // an operator has pinned it
	Pulled     time.Time       `json:"pulled,omitzero"`

	PinnedDigest content.Digest `json:"pinned_digest,omitzero"` // see cache.Image
	PinnedAs     string         `json:"pinned_as,omitempty"`    // only if an operator has pinned that tag

	HasBytes bool `json:"has_bytes,omitempty"` // of a repository that has no image here, but takes space
}

func (r *row) isUntagged() bool { return r.Tag == "" && !r.Digest.IsZero() }

func (r *row) name() string {
	switch {
	case r.Tag != "":
		return r.Repository + ":" + r.Tag
	case r.isUntagged():
		return r.Repository + "@" + r.Digest.String()
	}
	return r.Repository
}

func (r *row) ref() content.Ref {
	registry, repo, _ := strings.Cut(r.Repository, "/")
	ref := content.Ref{Registry: registry, Repo: repo, Kind: content.KindManifest, Tag: r.Tag}
	if r.isUntagged() {
		ref.Digest = r.Digest
	}
	return ref
}

// include adds what another row knows about pins, pushes and pulls.
func (r *row) include(other *row) {
	r.Pinned, r.Pushed, r.ByHand = r.Pinned || other.Pinned, r.Pushed || other.Pushed, r.ByHand || other.ByHand
	r.Retention, r.FormerTag = max(r.Retention, other.Retention), cmp.Or(r.FormerTag, other.FormerTag)
	if r.PinnedDigest.IsZero() || !other.PinnedDigest.IsZero() && other.PinnedDigest == other.Digest { // a replica may still have an earlier pin
		r.PinnedDigest = other.PinnedDigest
	}
	r.PinnedAs = cmp.Or(r.PinnedAs, other.PinnedAs)
	r.Pulled, r.HasBytes = system.Later(r.Pulled, other.Pulled), r.HasBytes || other.HasBytes
}

// byName puts the untagged images of a repository after its tags.
func byName(a, b *row) int {
	switch {
	case a.Repository != b.Repository:
		return cmp.Compare(a.Repository, b.Repository)
	case a.Tag != "" && b.Tag != "":
		return cmp.Compare(a.Tag, b.Tag)
	case a.Tag != b.Tag:
		return cmp.Compare(b.Tag, a.Tag)
	}
	return cmp.Compare(a.Digest.Key(), b.Digest.Key())
}

const (
	// smallIndex is the number of tags up to which an index is rebuilt for every request, which takes a few milliseconds.
	smallIndex = 5000
	// indexReuse is how long a larger index is used before it is rebuilt in the background.
	indexReuse = 5 * time.Second
	// indexIdle is how long an index stays in memory after it was built.
	indexIdle = 2 * time.Minute
)

// tagIndex has all tags of a store, sorted by name. It exists only while somebody is browsing.
type tagIndex struct {
	read     func(context.Context) ([]*row, error)
	isRemote bool // reading costs requests, so even a small index is reused

	building sync.Mutex
	current  atomic.Pointer[indexSnapshot]
	wake     chan bool // true: rebuild; false: it was just built
}

type indexSnapshot struct {
	rows  []*row // never changed
	built time.Time
}

func newTagIndex(read func(context.Context) ([]*row, error), isRemote bool) *tagIndex {
	return &tagIndex{read: read, isRemote: isRemote, wake: make(chan bool, 1)}
}

// rows returns all tags. Those of a large store may be out of date by up to indexIdle; then the next request gets current ones.
func (x *tagIndex) rows(ctx context.Context) ([]*row, error) {
	if last := x.current.Load(); last != nil {
		isLarge, isRecent := len(last.rows) > smallIndex, time.Since(last.built) < indexReuse
		if isLarge && !isRecent {
			x.signal(true)
		}
		if isLarge || isRecent && x.isRemote {
			return last.rows, nil
		}
	}
	defer x.signal(false)
	return x.rebuild(ctx)
}

func (x *tagIndex) signal(rebuild bool) {
	select {
	case x.wake <- rebuild:
	default:
	}
}

func (x *tagIndex) rebuild(ctx context.Context) ([]*row, error) {
	before := x.current.Load()
	x.building.Lock()
	defer x.building.Unlock()
	if now := x.current.Load(); now != before && now != nil && len(now.rows) > smallIndex { // another request has just built it
		return now.rows, nil
	}
	rows, err := x.read(ctx)
	if err != nil {
		x.current.Store(nil)
		return nil, err
	}
	slices.SortFunc(rows, byName)
	x.current.Store(&indexSnapshot{rows, time.Now()})
	return rows, nil
}

// maintain rebuilds the index when that is requested, and frees it when it is idle.
func (x *tagIndex) maintain(ctx context.Context) {
	var idle <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-idle:
			x.current.Store(nil)
		case rebuild := <-x.wake:
			if last := x.current.Load(); rebuild && last != nil && time.Since(last.built) >= indexReuse {
				_, _ = x.rebuild(ctx) // after an error, the next request tries again and reports it
			}
			idle = time.After(indexIdle)
		}
	}
}

// localTags reads the tags and untagged images of this server. Signatures and the like belong to their images and are left out.
func (s *service) localTags(context.Context) (rows []*row, _ error) {
	names := map[[2]string]string{} // so that the tags of a repository share its name
	pulled := s.pulls.byDigest()
	s.Store.EachImage(func(i cache.Image) {
		if i.Ref.Registry == content.ListsRegistry || s.isAttachment(i) {
			return
		}
		key := [2]string{i.Ref.Registry, i.Ref.Repo}
		name, known := names[key]
		if !known {
			name = i.Ref.Registry + "/" + i.Ref.Repo
			names[key] = name
		}
		r := &row{Repository: name, Tag: strings.Clone(i.Ref.Tag), Digest: i.Digest, Pinned: i.Pinned, Pushed: i.Pushed, Pulled: i.Pulled,
			FormerTag: i.FormerTag, Retention: i.Retention, ByHand: slices.Contains(i.Owners, feature.ManualOwner),
			PinnedDigest: i.PinnedDigest}
		if r.ByHand && i.PinnedAs.Tag != "" {
			r.ByHand, r.PinnedAs = false, i.PinnedAs.String()
		}
		if r.isUntagged() {
			r.Pulled = pulled[pullKey{i.Ref.Registry, i.Ref.Repo, "", i.Digest.String()}]
		}
		if i.Pushed || s.Store.Holds(i.Digest) && !s.InBucket(i.Ref.Registry) {
			r.Stored = 1
		}
		if r.Stored > 0 || !r.Pulled.IsZero() && (s.Cluster != nil || s.Bucket != nil) { // it may be stored elsewhere
			rows = append(rows, r)
		}
	})
	return rows, nil
}

// isAttachment reports whether a tag is a signature's or the like. One that is pinned or pushed counts as an image once its own is gone,
// because it stays until somebody removes it.
func (s *service) isAttachment(i cache.Image) bool {
	tag := i.Ref.Tagged(cmp.Or(i.Ref.Tag, i.FormerTag))
	if !strings.HasPrefix(tag.Tag, "sha") { // parsing every tag would be a noticeable part of building the index
		return false
	}
	image, attached := content.AttachedTo(tag.Tag)
	return attached && image != i.Digest && (!i.Pinned && !i.Pushed || s.Store.HoldsIn(tag.At(image)))
}

// forgetAfterChanges discards the indexes after each admin request that may have changed something, so that operators see the result.
func (s *service) forgetAfterChanges(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r)
		if r.Method == http.MethodPost {
			s.local.current.Store(nil)
			s.inBucket.current.Store(nil)
			s.sizes.forget()
		}
	})
}

// bucketRequestsAtOnce limits the concurrent requests of one list to the bucket.
const bucketRequestsAtOnce = 16

// bucketTags reads the names of the tags in the bucket.
func (s *service) bucketTags(ctx context.Context) (rows []*row, _ error) {
	if err := s.checkBucket(ctx); err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var lists errgroup.Group
	lists.SetLimit(bucketRequestsAtOnce)
	for _, registry := range s.Live().Config.HostedNames() {
		repos, err := s.Bucket.Repositories(ctx, registry, "", -1)
		if err != nil {
			return nil, cmp.Or(lists.Wait(), err)
		}
		for _, repo := range repos {
			lists.Go(func() error {
				tags, err := content.ReadTags(ctx, s.Bucket, content.Ref{Registry: registry, Repo: repo})
				name := registry + "/" + repo
				var untagged []*row
				if len(tags) == 0 && (err == nil || content.IsAbsent(err)) { // otherwise the repository could not be found
					untagged, err = s.untaggedInBucket(ctx, name)
				}
				mu.Lock()
				defer mu.Unlock()
				rows = append(rows, untagged...)
				for _, tag := range tags {
					if _, attached := content.AttachedTo(tag); !attached || mayBeOwnDigest(tag) {
						rows = append(rows, &row{Repository: name, Tag: tag, Stored: 1, Pinned: true, Pushed: true, Retention: cache.RetainedPushed})
					}
				}
				return err
			})
		}
	}
	err := lists.Wait()
	return rows, err
}
