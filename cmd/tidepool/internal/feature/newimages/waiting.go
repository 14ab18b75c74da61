package newimages

import (
	"context"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
)

// WaitingImage is a tag that does not give what its registry names.
type WaitingImage struct {
	Image  string    `json:"image"`
	Newest string    `json:"newest"`           // which the registry names
	Served string    `json:"served,omitempty"` // "": clients are refused
	From   time.Time `json:"from,omitzero"`    // when clients get the newest one; none: after tidepool admit
	Rule   string    `json:"rule"`
	DryRun bool      `json:"dry_run,omitempty"` // clients get it in spite of that
}

// maxWaiting is how many such tags the status shows.
const maxWaiting = 100

// Status returns the tags that are held back, the same at all members.
func (s *service) Status(context.Context) any {
	var all []WaitingImage
	held := s.Store.WaitingTags()
	for _, x := range held[:min(len(held), maxWaiting)] {
		all = append(all, WaitingImage{x.Ref.String(), x.Newest.String(), x.Served.String(), x.From.UTC(), x.Rule, x.DryRun})
	}
	return all
}

// notify tells webhooks that a tag does not give what its registry names.
func (s *service) notify(x cache.HeldTag) {
	data := map[string]any{"newest": x.Newest.String(), "rule": x.Rule, "dry_run": x.DryRun}
	if !x.Served.IsZero() {
		data["served"] = x.Served.String()
	}
	if !x.From.IsZero() {
		data["from"] = x.From.UTC()
	}
	s.Live().Notify("image.held", x.Ref.String(), data)
}
