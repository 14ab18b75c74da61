package images

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/metrics"
)

// puller is a client that has requested an image's manifest.
type puller struct {
	Client   string    `json:"client"` // its address, or only its network
	User     string    `json:"user,omitempty"`
	Requests int       `json:"requests"`
	Last     time.Time `json:"last_pull"`
}

// These limits keep the record below about 10 MB. The audit log has the complete one.
const maxPulledImages, maxPullers = 4000, 20

type pulledImage struct{ registry, repo, digest string }

// recentPullers remembers the last clients of the images that were pulled last, in memory only.
type recentPullers struct {
	mu      sync.Mutex
	byImage simplelru.LRUCache[pulledImage, *[]puller]
}

func newRecentPullers() *recentPullers {
	byImage, _ := simplelru.NewLRU[pulledImage, *[]puller](maxPulledImages, nil) // fails only for a size below 1
	return &recentPullers{byImage: byImage}
}

func (p *recentPullers) add(image pulledImage, client, user string, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	list, known := p.byImage.Get(image)
	if !known {
		list = new([]puller)
		p.byImage.Add(pulledImage{strings.Clone(image.registry), strings.Clone(image.repo), image.digest}, list)
	}
	var oldest *puller
	for i := range *list {
		x := &(*list)[i]
		if x.Client == client && x.User == user {
			x.Requests++
			x.Last = at
			return
		}
		if oldest == nil || x.Last.Before(oldest.Last) {
			oldest = x
		}
	}
	latest := puller{client, user, 1, at}
	if len(*list) < maxPullers {
		*list = append(*list, latest)
	} else {
		*oldest = latest
	}
}

func (p *recentPullers) of(image pulledImage) []puller {
	p.mu.Lock()
	defer p.mu.Unlock()
	if list, known := p.byImage.Peek(image); known {
		return slices.Clone(*list)
	}
	return nil
}

func (s *service) recordPuller(x *feature.Use) {
	if !x.Pull.IsResolved() || x.Digest == "" {
		return
	}
	var user string
	if x.Identity != nil {
		_, user = x.Identity.Name()
	}
	s.pullers.add(pulledImage{x.Ref.Registry, x.Ref.Repo, x.Digest}, x.Client, user, x.At)
}

const memberUsePath = "/use" // POST: useQuery → imageUse

type useQuery struct {
	Name   peekRef        `json:"name"`
	Digest content.Digest `json:"digest"`
}

// imageUse says who has pinned an image and who has pulled it.
type imageUse struct {
	Pins    []string `json:"pins"`
	Pullers []puller `json:"pullers"`
	keeping
}

// maxKeptBy limits keeping.KeptBy at each member, because thousands of tags may share an image.
const maxKeptBy = 10

func (s *service) answerUse(_ context.Context, q useQuery) (imageUse, error) {
	name := content.Ref(q.Name)
	use := imageUse{Pullers: s.pullers.of(pulledImage{name.Registry, name.Repo, q.Digest.String()})}
	for _, tag := range s.Store.ServedFrom(name) {
		use.KeptBy = append(use.KeptBy, tag.String())
	}
	use.KeptBy = use.KeptBy[:min(len(use.KeptBy), maxKeptBy)]
	if _, isPushed := s.Store.FindPin(cache.PushOwner, name); isPushed || s.InBucket(name.Registry) {
		use.Pins, use.Retention = []string{cache.PushOwner}, cache.RetainedPushed
	}
	if use.Pins != nil && s.Live().Hosted(name.Registry) { // other pins add nothing, and PinsIn would decode every tag of the repository
		return use, nil
	}
	for _, p := range s.Store.PinsIn(name) {
		retention := cache.RetentionOf(p)
		isTagsPin := retention == cache.RetainedPinned && p.Ref.Tag != ""
		switch isThisImage := p.Manifest() == q.Digest; {
		case isTagsPin && name.Tag != "" && !isThisImage && !s.isPinned(name.At(q.Digest)):
			use.PinnedDigest, retention = p.Manifest(), cache.RetainedCached
		case isTagsPin && name.Tag == "" && isThisImage && p.Owner == feature.ManualOwner:
			use.PinnedAs = p.Ref.String()
		case retention == cache.RetainedHeld && name.Tag == "": // only a tag is held
			retention = cache.RetainedPinned
		}
		use.Retention = max(use.Retention, retention)
		switch {
		case p.Ref == name && !p.IsUnused():
			use.Pins = append(use.Pins, p.Owner)
		case p.Ref != name && p.Unused != cache.Deleted && len(use.KeptBy) < maxKeptBy:
			use.KeptBy = append(use.KeptBy, p.Ref.String())
		}
	}
	return use, nil
}

func (s *service) isPinned(image content.Ref) bool {
	return slices.ContainsFunc(s.Store.PinsIn(image), func(p cache.Pin) bool { return !p.IsUnused() })
}

// useOf adds up what all members know about the use of an image.
func (v *viewer) useOf(ctx context.Context, name content.Ref, d content.Digest) imageUse {
	q := useQuery{peekRef(name), d}
	all, _ := v.answerUse(ctx, q) // it never fails
	var others map[string]imageUse
	others, v.silent = v.askOthers[imageUse](ctx, v.silent, memberUsePath, q)
	for _, other := range others {
		all.Pins, all.Pullers = append(all.Pins, other.Pins...), append(all.Pullers, other.Pullers...)
		all.Retention, all.KeptBy = max(all.Retention, other.Retention), append(all.KeptBy, other.KeptBy...)
		all.PinnedDigest, all.PinnedAs = cmp.Or(all.PinnedDigest, other.PinnedDigest), cmp.Or(all.PinnedAs, other.PinnedAs)
	}
	all.Pins, all.KeptBy = append([]string{}, shared.Union(all.Pins)...), shared.Union(all.KeptBy)
	if all.Retention == cache.RetainedPinned { // a replica may still have an earlier pin
		all.PinnedDigest = content.Digest{}
	}
	all.ByHand = slices.Contains(all.Pins, feature.ManualOwner)
	if all.ByHand { // Unpin removes its own pin first
		all.PinnedAs = ""
	}
	return all
}

// shownPullers returns one row for each client, the latest first. Without showsClients there is one for each network.
func shownPullers(all []puller, showsClients bool) []puller {
	for n := range all {
		all[n].Last = all[n].Last.UTC()
		if !showsClients {
			all[n].Client, all[n].User = metrics.Network(all[n].Client), ""
		}
	}
	all = feature.AddUp(func(p puller) [2]string { return [2]string{p.Client, p.User} }, func(to *puller, from puller) {
		to.Requests += from.Requests
		to.Last = system.Later(to.Last, from.Last)
	}, all)
	slices.SortFunc(all, func(a, b puller) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Client, b.Client)) })
	return all[:min(len(all), maxPullers)]
}
