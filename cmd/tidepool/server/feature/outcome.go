package feature

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// DryRunPath is the members' route for Host.AnswerDryRun.
const DryRunPath = "/dry-run"

// DryRun asks what a new node would get for some tags or digests.
type DryRun struct {
	Names    []content.Ref  `json:"names"`
	Mode     content.DryRun `json:"mode"`
	Platform string         `json:"platform,omitempty"`
	// Within limits the wait for each name's upstream. It is optional.
	Within time.Duration `json:"within,omitempty"`
	// Recalls are supposed to be in the list already.
	Recalls []cache.Recall `json:"recalls,omitempty"`
}

// Outcome is the result of a dry run. All views describe this, and decide nothing themselves.
type Outcome struct {
	Digest   content.Digest  `json:"digest,omitzero"` // that the node gets, or that the failure is about
	Reason   *content.Reason `json:"reason,omitempty"`
	Checked  time.Time       `json:"checked,omitzero"` // when the upstream last confirmed the tag
	Until    time.Time       `json:"until,omitzero"`   // when a quarantine ends
	Stale    bool            `json:"stale,omitempty"`
	Moved    bool            `json:"moved,omitempty"`     // the next pull is the first to get this digest
	HeldBack bool            `json:"held_back,omitempty"` // the tag has moved, but stays in order to save a pull
	Endpoint string          `json:"endpoint,omitempty"`  // which of several last resolved the tag, if that is known
	Failure  string          `json:"failure,omitempty"`   // its kind; empty: the pull succeeds
	Message  string          `json:"message,omitempty"`   // of the failure

	RecalledPlatforms []cache.RecalledPlatform `json:"recalled_platforms,omitempty"` // of the index that the node gets
}

// The kinds of failure. The first five are also the states of a tag that resolves to an earlier image or to a kept copy.
const (
	Recalled        = "recalled"
	Quarantined     = "quarantined"
	DeletedUpstream = "deleted_upstream"
	Unavailable     = "unavailable"
	Unsigned        = "unsigned"
	Denied          = "denied"
	Unknown         = "unknown" // only a real pull can tell
)

// failures has the errors behind the kinds, the more specific ones first.
var failures = []struct {
	kind string
	err  error
}{
	{Recalled, content.ErrRecalled}, {Quarantined, content.ErrNew}, {Unsigned, content.ErrUnsigned}, {Unknown, content.ErrNotHeld},
	{DeletedUpstream, content.ErrNotFound}, {Denied, content.ErrDenied}, {Unavailable, content.ErrUnavailable},
}

// OutcomeOf converts the cache's answer to a dry run.
func OutcomeOf(found cache.Found, err error) Outcome {
	o := Outcome{Digest: found.Digest, Reason: found.Reason, Checked: found.AsOf.UTC(), Stale: found.Stale(), Moved: found.Aged == cache.Changed}
	if tooNew, ok := errors.AsType[*content.NewError](err); ok {
		o.Until = tooNew.From.UTC()
	} else if o.Reason.Is(content.NewerWaits) {
		o.Until = o.Reason.Time.UTC()
	}
	if err == nil {
		return o
	}
	o.Message = err.Error()
	for _, f := range failures {
		o.Failure = f.kind
		if errors.Is(err, f.err) {
			break
		}
	}
	return o
}

// Err returns the kind of the failure as an error, or nil.
func (o Outcome) Err() error {
	for _, f := range failures {
		if f.kind == o.Failure {
			return f.err
		}
	}
	return nil
}

// State returns why clients do not simply get what the upstream has under the name; empty: they do, as far as is known.
func (o Outcome) State() string {
	switch {
	case o.Failure != "" && o.Failure != Unknown:
		return o.Failure
	case o.Reason.Is(content.NewerRecalled):
		return Recalled
	case o.Reason.Is(content.NewerWaits):
		return Quarantined
	case o.Reason.Is(content.NewerUnsigned):
		return Unsigned
	case o.Reason.Is(content.NewerUnavailable):
		return Unavailable
	case o.Reason.IsVanished():
		return DeletedUpstream
	}
	return ""
}

// Cause returns why a tag does not resolve to its upstream's digest; empty: it does.
func (o Outcome) Cause() content.Cause { return cmp.Or(o.Reason, &content.Reason{}).Cause }

// Rejection returns a scanner's rejection of the image that clients get; empty: there is none, or the pull fails.
func (o Outcome) Rejection() string {
	if o.Reason == nil || o.Failure != "" {
		return ""
	}
	return o.Reason.Rejected
}

// IsBlocked reports whether a recall or an admit rule denies the pull.
func (o Outcome) IsBlocked() bool {
	return o.Failure == Recalled || o.Failure == Quarantined || o.Failure == Unsigned
}

// Fails reports whether the pull is known to fail.
func (o Outcome) Fails() bool { return o.Failure != "" && o.Failure != Unknown }

// DryRun has each name answered by the member that owns it, because the others get it from there. If that one cannot be asked in time or is
// known to be silent, this member answers, as it would for a client.
func (h *Host) DryRun(ctx context.Context, q DryRun, timeout time.Duration, silent []string) []Outcome {
	positions := map[string][]int{}
	for i, name := range q.Names {
		owner := h.Decider(name)
		positions[owner] = append(positions[owner], i)
	}
	all := make([]Outcome, len(q.Names))
	var requests sync.WaitGroup
	for owner, at := range positions {
		requests.Go(func() {
			part := q
			part.Names = nil
			for _, i := range at {
				part.Names = append(part.Names, q.Names[i])
			}
			var outcomes []Outcome
			if owner != h.Cluster.Self() && !slices.Contains(silent, owner) {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				_ = h.Cluster.Ask(ctx, owner, DryRunPath, part, &outcomes) // see above
			}
			if len(outcomes) != len(at) {
				outcomes, _ = h.AnswerDryRun(ctx, part) // the mode is valid
			}
			for k, i := range at {
				all[i] = outcomes[k]
			}
		})
	}
	requests.Wait()
	return all
}

// Decider returns the member from which the others get a tag.
func (h *Host) Decider(name content.Ref) string {
	if h.Cluster != nil {
		if owners := h.Cluster.Claims.Order(name); len(owners) > 0 {
			return owners[0]
		}
	}
	return h.Cluster.Self()
}

// AnswerDryRun makes a dry run at this member. It spends no upstream pull.
func (h *Host) AnswerDryRun(ctx context.Context, q DryRun) (all []Outcome, err error) {
	if q.Mode == 0 || q.Mode > content.InOutage {
		return nil, fmt.Errorf("this member does not support the dry run %d", q.Mode)
	}
	ctx = content.WithRequester(ctx, &content.Requester{Agent: "why", Purpose: content.ToInspect})
	ctx = content.WithDryRun(content.WithRuntime(ctx), q.Mode, q.Platform)
	if len(q.Recalls) > 0 {
		ctx = h.Store.SupposeRecalls(ctx, q.Recalls)
	}
	for _, name := range q.Names {
		o := OutcomeOf(h.statWithin(ctx, name, q.Within))
		isThis := func(t cache.HeldBackTag) bool { return t.Image == name.String() }
		o.HeldBack = q.Mode == content.Probing && slices.ContainsFunc(h.Store.HeldBack(), isThis)
		o.Endpoint = h.Live().Registries.AnsweredBy(name)
		if o.Failure == "" {
			o.RecalledPlatforms = h.Store.RecalledPlatformsOf(name.At(o.Digest))
		}
		all = append(all, o)
	}
	return all, nil
}

// statWithin is Store.Stat, but treats an upstream that has not responded within the limit as unavailable. A limit of 0 means none.
func (h *Host) statWithin(ctx context.Context, name content.Ref, limit time.Duration) (found cache.Found, err error) {
	if limit == 0 {
		return h.Store.Stat(ctx, name)
	}
	err = (&waiting.Scope{Until: time.Now().Add(limit)}).Answer(ctx, func(ctx context.Context) (err error) {
		found, err = h.Store.Stat(ctx, name)
		return err
	})
	return found, err
}

// Follow makes a dry run for one name as clients use it. q.Names are its places, and the one that decides is returned.
func (h *Host) Follow(ctx context.Context, q DryRun, timeout time.Duration) (content.Ref, Outcome) {
	outcomes := map[content.Ref]Outcome{}
	route := h.Store.Route(ctx, q.Names)
	var place content.Ref
	err := waiting.Answer(ctx, func(ctx context.Context) (err error) {
		place, err = route.First(content.WithDryRun(ctx, q.Mode, ""), func(place content.Ref) error {
			one := q
			one.Names = []content.Ref{place}
			outcomes[place] = h.DryRun(ctx, one, timeout, nil)[0]
			return outcomes[place].Err()
		})
		return err
	})
	o := outcomes[place]
	if route.IsMissing(place, err) {
		o.Failure = DeletedUpstream
	}
	return place, o
}
