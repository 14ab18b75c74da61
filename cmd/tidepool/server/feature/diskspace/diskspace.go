// Package diskspace reports that pushed and pinned images are about to use up the disk budget or push.disk, and that pushes are being rejected.
package diskspace

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// CheckName is the name of the check in /healthz.
const CheckName = "pushes"

// memberPath is where members ask each other for their Shortage.
const memberPath = "/disk-shortage"

// maxMargin limits by how much the room must grow to count as new. The budget follows the file system's free space, so it always varies a little.
const maxMargin = 64 << 20

type service struct {
	feature.Base
	*feature.Host
	rejected atomic.Pointer[rejection] // nil: pushes are accepted
}

// rejection describes the pushes that were rejected since the last one succeeded.
type rejection struct {
	since time.Time
	needs int64 // the room with which the last one may succeed
}

// New makes the feature.
func New(h *feature.Host, _ *feature.Wiring) (feature.Feature, error) { return &service{Host: h}, nil }

func (s *service) Serve(_ *feature.Live, r *feature.Routes) error {
	r.Observe(s.observe)
	r.Forwarded.Observe(s.observe)
	r.Members.Handle("POST "+memberPath, shared.Answer(func(context.Context, struct{}) (Shortage, error) { return s.withRemedy(), nil }))
	return nil
}

func (s *service) observe(x proxy.Exchange) {
	// A rejected push has often stored its smaller blobs, so only a manifest shows that pushes work. Image lists fit almost anywhere.
	isImageStored := x.Status == http.StatusCreated && x.Ref.Kind == content.KindManifest && x.Ref.Registry != content.ListsRegistry
	switch {
	case isImageStored && s.rejected.Load() != nil && s.isNewImage(x):
		s.rejected.Store(nil)
	case x.Status == http.StatusForbidden && errors.Is(x.Err, content.ErrNoRoom):
		s.recordRejection(x.Ref.Repository(), x.Request.ContentLength)
	}
}

// isNewImage reports whether a pushed manifest is neither a signature nor another tag of an image. Those succeed even without room.
func (s *service) isNewImage(x proxy.Exchange) bool {
	if _, isSignature := content.AttachedTo(x.Ref.Tag); isSignature {
		return false
	}
	pushed, isHere := s.Store.FindPin(cache.PushOwner, x.Ref)
	return !isHere || pushed.Subject.IsZero() && len(s.Store.PinsIn(x.Ref.At(pushed.Manifest()))) == 1
}

// recordRejection ignores a push that is too large for the disk, whatever else is on it. length is that of the rejected request, or -1.
//
// Clients announce no image's size, and many no layer's either. So a push also counts as too large if it had more than half of the budget
// to itself.
func (s *service) recordRejection(repo content.Ref, length int64) {
	if s.Store.Health() != nil { // the disk is reported already, with its real cause
		return
	}
	room, budget, _ := s.room()
	if length > budget || room+s.awaitingManifest(repo) > budget/2 {
		return
	}
	r := &rejection{since: time.Now(), needs: max(length, room+min(budget/100, maxMargin))}
	if earlier := s.rejected.Load(); earlier != nil {
		r.since = earlier.since
	}
	s.rejected.Store(r)
}

// room returns how many more bytes can be pushed, of what limit, and whether that is push.disk. Cached and deleted images give way to a
// push, and replaced ones unless they are kept.
func (s *service) room() (room, limit int64, isCeiling bool) {
	space := s.Store.Space()
	room, isCeiling = space.Free()
	if limit = space.Budget; isCeiling {
		limit = space.Ceiling
	}
	return max(0, room+s.Store.Reclaimable()), limit, isCeiling
}

// awaitingManifest returns the size of the blobs that were uploaded to a repository, and that none of its images has yet.
func (s *service) awaitingManifest(repo content.Ref) (size int64) {
	sizes := map[content.Digest]int64{}
	isInImage := map[content.Digest]bool{}
	for _, p := range s.Store.PinsIn(repo) {
		for _, part := range p.Parts {
			if p.IsUnused() && p.Unused == cache.Waiting {
				sizes[part.Digest] = part.Size
			} else {
				isInImage[part.Digest] = true
			}
		}
	}
	for digest, n := range sizes {
		if !isInImage[digest] {
			size += n
		}
	}
	return size
}

// Shortage says why a server rejects pushes. It is zero if the server does not.
type Shortage struct {
	Reason string    `json:"reason,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	Remedy string    `json:"remedy,omitempty"`

	isCeiling bool
}

// Shortages is the feature's part of the status, by member. A single server has the name "".
type Shortages map[string]Shortage

func (s *service) shortage() Shortage {
	r := s.rejected.Load()
	if r == nil {
		return Shortage{}
	}
	room, limit, isCeiling := s.room()
	if room >= r.needs {
		s.rejected.CompareAndSwap(r, nil)
		return Shortage{}
	}
	reason := fmt.Sprintf("a push was rejected, and only %s of %s are left for pushes", size(room), size(limit))
	if isCeiling {
		reason += " (push.disk)"
	}
	return Shortage{Reason: reason, Since: r.since.UTC(), isCeiling: isCeiling}
}

func (s *service) withRemedy() Shortage {
	x := s.shortage()
	if x.Reason != "" {
		x.Remedy = s.Store.PushRemedy(x.isCeiling)
	}
	return x
}

var _ feature.ClusterStatus = (*service)(nil)

// StatusQuestions asks all members, because a push is rejected by the one that holds its repository.
func (s *service) StatusQuestions() shared.Questions { return shared.Questions{memberPath: struct{}{}} }

func (s *service) Status(ctx context.Context) any {
	all, _ := feature.StatusAnswers[Shortage](ctx, memberPath) // silent members are a problem of their own
	all[s.Cluster.Self()] = s.withRemedy()
	return Shortages(all)
}

// Health reports a mild failure, because pulls work and a restart would not help.
func (s *service) Health() []admin.Check {
	reason := s.shortage().Reason
	if reason == "" {
		return nil
	}
	return []admin.Check{{Name: CheckName, Err: errors.New(reason), Mild: true}}
}
