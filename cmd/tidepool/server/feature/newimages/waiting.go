package newimages

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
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

// RejectedImage is an image that clients get although a scanner has rejected it.
type RejectedImage struct {
	Image string `json:"image"` // with its digest
	Scan  Scan   `json:"scan"`
}

// Status is the feature's part of the status.
type Status struct {
	Waiting  []WaitingImage
	Rejected []RejectedImage
}

// maxListed is how many images of each kind the status shows.
const maxListed = 100

// Status returns the images that are quarantined or should be recalled, the same at all members. What this member knows only suggests them:
// the dry run of a pull decides.
func (s *service) Status(ctx context.Context) any {
	held := s.Store.WaitingTags()
	held = append(held, s.waitingDigests(held)...)
	held = held[:min(len(held), maxListed)]
	suspects := slices.DeleteFunc(s.quarantine.All(), func(q quarantined) bool { return !s.isRejectedButServed(q) })
	slices.SortStableFunc(suspects, func(a, b quarantined) int { return strings.Compare(a.Key(), b.Key()) })
	suspects = suspects[:min(len(suspects), maxListed)]
	pulls := feature.DryRun{Mode: content.AsLastSeen}
	for _, x := range held {
		pulls.Names = append(pulls.Names, x.Ref)
	}
	for _, q := range suspects {
		pulls.Names = append(pulls.Names, q.ref())
	}
	outcomes := s.DryRun(ctx, pulls, s.Timing.MemberTimeout/4, nil) // the rest of the status waits for silent members too
	var status Status
	for i, x := range held {
		if served, isWaiting := servedInstead(x, outcomes[i]); isWaiting {
			status.Waiting = append(status.Waiting,
				WaitingImage{x.Ref.String(), x.Newest.String(), served.String(), x.From.UTC(), x.Rule, x.DryRun, s.scanOf(x.Ref.At(x.Newest))})
		}
	}
	for i, q := range suspects {
		if !outcomes[len(held)+i].IsBlocked() {
			status.Rejected = append(status.Rejected, RejectedImage{q.Key(), q.Scan})
		}
	}
	return status
}

// servedInstead returns what clients get in place of a quarantined image, by the outcome of their pull; zero: nothing.
func servedInstead(x cache.HeldTag, o feature.Outcome) (served content.Digest, isWaiting bool) {
	switch {
	case x.DryRun, o.Failure != "" && !o.IsBlocked():
		return x.Served, true
	case o.IsBlocked():
		return content.Digest{}, o.Digest != x.Newest || o.Failure == feature.Quarantined
	}
	return o.Digest, o.Digest != x.Newest
}

// waitingDigests returns the images that were refused by their digest and still would be, unless one of the tags points to them.
func (s *service) waitingDigests(tags []cache.HeldTag) (all []cache.HeldTag) {
	hasTag := map[content.Ref]bool{}
	for _, x := range tags {
		hasTag[x.Ref.At(x.Newest)] = true
	}
	for _, q := range s.quarantine.All() {
		rule := s.ruleOf(q.ref().Repository())
		wasRefused := rule != nil && rule.Age != 0 && s.Now().Sub(q.Refused) < keepQuarantined
		record := s.Store.AdmissionOf(q.ref())
		if record.Rejected {
			q.From = time.Time{}
		}
		isDecided := record.Admitted != nil || s.Store.Recalled(q.ref()) != nil
		if wasRefused && !isDecided && !hasTag[q.ref()] && !s.Store.Admits(q.ref()) {
			all = append(all, cache.HeldTag{Ref: q.ref(), Newest: q.Digest, From: q.From, Rule: rule.Name, DryRun: rule.DryRun})
		}
	}
	slices.SortStableFunc(all, func(a, b cache.HeldTag) int { return strings.Compare(a.Ref.String(), b.Ref.String()) })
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
