package images

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// serving is the outcome of a dry run, as an image's page shows it.
type serving struct {
	State   string    `json:"state,omitempty"`
	Digest  string    `json:"digest,omitempty"` // empty: pulls fail
	Reason  string    `json:"reason"`
	Checked time.Time `json:"checked,omitzero"` // when the upstream last confirmed the tag
	Until   time.Time `json:"until,omitzero"`   // when the quarantine ends
}

// unresolved is the state of a tag that has no digest until its upstream responds.
const unresolved = "unresolved"

func (s *service) servingOf(name content.Ref, o feature.Outcome, isLastCopy bool) serving {
	x := serving{State: o.State(), Reason: strings.Join(o.Sentences(name, s.Live().Hosted(name.Registry)), ". ") + ".", Until: o.Until}
	const why = "After a release or a purge, a tag has no digest until its upstream responds. "
	switch {
	case isLastCopy && o.Failure == feature.Unknown:
		x.State, x.Reason = unresolved, why+x.Reason
	case isLastCopy && o.Failure == feature.Unavailable:
		x.Reason = why + x.Reason
	case !o.Fails():
		x.Digest = o.Digest.String()
	}
	if !o.Reason.Is(content.TagSetHere) {
		x.Checked = o.Checked
	}
	return x
}

// outcomes makes dry runs for names that are stored with some digests, without any upstream request.
func (s *service) outcomes(ctx context.Context, names []content.Ref, stored []content.Digest, silent []string) []feature.Outcome {
	all := s.DryRun(ctx, feature.DryRun{Names: names, Mode: content.AsLastSeen}, s.Timing.MemberTimeout, silent)
	for i, o := range all {
		isAboutStored := o.Digest == stored[i] || o.Reason != nil && o.Reason.Newest == stored[i]
		if s.Live().Hosted(names[i].Registry) && !isAboutStored { // the bucket or another member has a push that the owner has not read yet
			all[i] = feature.OutcomeOf(cache.Found{}, s.Store.Recalled(names[i].At(stored[i])))
		}
		all[i].Digest = cmp.Or(all[i].Digest, stored[i])
	}
	return all
}

// show sets what a list says about the outcome for a tag.
func (i *StoredImage) show(o feature.Outcome) {
	i.Digest = o.Digest.String()
	i.State = o.State()
	i.Fails = o.Fails()
	i.Rejected = o.Rejection()
}
