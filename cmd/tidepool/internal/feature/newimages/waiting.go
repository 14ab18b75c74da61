package newimages

import (
	"context"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// WaitingImage is a tag that does not give what its registry names, or a digest that is refused.
type WaitingImage struct {
	Image  string    `json:"image"`
	Newest string    `json:"newest"`           // which the registry names
	Served string    `json:"served,omitempty"` // "": clients are refused
	From   time.Time `json:"from,omitzero"`    // when clients get the newest one; none: after tidepool admit
	Rule   string    `json:"rule"`
	DryRun bool      `json:"dry_run,omitempty"` // clients get it in spite of that
	Scan   *Scan     `json:"scan,omitempty"`    // of the newest one
}

// maxWaiting is how many such images the status shows.
const maxWaiting = 100

// Status returns the images that are held back, the same at all members.
func (s *service) Status(context.Context) any {
	var all []WaitingImage
	held := s.Store.WaitingTags()
	held = append(held, s.waitingDigests(held)...)
	for _, x := range held[:min(len(held), maxWaiting)] {
		all = append(all, WaitingImage{x.Ref.String(), x.Newest.String(), x.Served.String(), x.From.UTC(), x.Rule, x.DryRun, s.scanOf(x.Ref.At(x.Newest))})
	}
	return all
}

// waitingDigests returns the images that were refused by their digest and still would be, unless one of the tags points to them.
func (s *service) waitingDigests(tags []cache.HeldTag) (all []cache.HeldTag) {
	hasTag := map[content.Ref]bool{}
	for _, x := range tags {
		hasTag[x.Ref.At(x.Newest)] = true
	}
	for _, q := range s.quarantine.All() {
		rule := s.ruleOf(q.ref().Repository())
		if rule != nil && rule.Age != 0 && s.Now().Sub(q.Refused) < keepQuarantined && !hasTag[q.ref()] && !s.Store.Admits(q.ref()) {
			all = append(all, cache.HeldTag{Ref: q.ref(), Newest: q.Digest, From: q.From, Rule: rule.Name, DryRun: rule.DryRun})
		}
	}
	content.SortBy(all, func(a, b cache.HeldTag) int { return strings.Compare(a.Ref.String(), b.Ref.String()) })
	return all
}

// notify tells webhooks that a tag does not give what its registry names, or that a digest is refused.
func (s *service) notify(x cache.HeldTag) {
	if x.Ref.Tag == "" {
		q := entryOf(x.Ref)
		q.Refused, q.From = s.Now().UTC(), x.From.UTC()
		s.record(q)
	}
	data := map[string]any{"newest": x.Newest.String(), "rule": x.Rule, "dry_run": x.DryRun}
	if !x.Served.IsZero() {
		data["served"] = x.Served.String()
	}
	if !x.From.IsZero() {
		data["from"] = x.From.UTC()
	}
	s.Live().Notify("image.held", x.Ref.String(), data)
}
