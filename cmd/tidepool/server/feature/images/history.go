package images

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
)

// History is the document GET /api/v1/history.
type History struct {
	Schema int            `json:"schema"`
	Asked  string         `json:"asked"`
	Places []HistoryPlace `json:"places"`
	Silent []string       `json:"silent,omitempty"` // members that did not answer

	Ambiguous string `json:"ambiguous,omitempty"` // set if clients get different images under the name
}

// HistoryPlace is one name under which an image is looked for.
type HistoryPlace struct {
	Image    string           `json:"image"`
	Answered bool             `json:"answered"`
	Seen     time.Time        `json:"seen,omitzero"` // when its registry last said what the tag stands for
	Was      []HistoryVersion `json:"was"`
	Unknown  string           `json:"unknown,omitempty"` // why no history is recorded, whether or not it was pulled
}

type HistoryVersion struct {
	Digest string    `json:"digest"`
	Since  time.Time `json:"since"`
	Held   bool      `json:"held"` // it is stored

	Served   bool      `json:"served,omitempty"`   // in place of what the registry names
	From     time.Time `json:"from,omitzero"`      // when it is served, because it is new
	Admitted string    `json:"admitted,omitempty"` // why an operator has admitted it
	Rejected string    `json:"rejected,omitempty"` // a scanner's rejection of it, if it is still served
	State    string    `json:"state,omitempty"`    // only in an image's details
}

func (v HistoryVersion) digest() content.Digest {
	d, _ := content.ParseDigest(v.Digest) // it was a Digest before
	return d
}

// history returns the digests that a tag had, for each of its names.
func (s *service) history(r *http.Request) (History, error) {
	ctx, text := r.Context(), r.URL.Query().Get("image")
	name, err := s.Live().Names.Resolve(text)
	if err == nil && name.Ref.Tag == "" {
		err = fmt.Errorf("%q is not a tag: only tags have a history, such as alpine:3", text)
	}
	if err != nil {
		return History{}, err
	}
	doc := s.historyHere(ctx, name)
	if feature.IsFromMember(ctx) {
		return doc, nil
	}
	_, err = s.Locate(ctx, name)
	if several, ok := errors.AsType[*names.AmbiguousError](err); ok && !several.IsOneImage() {
		doc.Ambiguous = several.Error()
	}
	if len(doc.Places[0].Was) > 0 { // it outlasts the last imported image of a registry
		return doc, nil
	}
	return doc, name.Unknown()
}

// historyHere returns what this member knows of the places of a tag.
func (s *service) historyHere(ctx context.Context, name names.Name) History {
	doc := History{Schema: feature.Schema, Asked: name.Ref.String(), Places: []HistoryPlace{}}
	var latest time.Time
	answered := -1
	for i, at := range name.Places {
		one := HistoryPlace{Image: at.String(), Was: []HistoryVersion{}}
		served, newest, until := s.substitution(ctx, at)
		for _, was := range s.Store.History(at) {
			v := HistoryVersion{Digest: was.Digest.String(), Since: was.Since.UTC(), Held: s.Store.Holds(was.Digest), Served: was.Digest == served,
				Rejected: s.Store.RejectedButServed(at.At(was.Digest))}
			if s.Live().Hosted(at.Registry) && !s.InBucket(at.Registry) { // the file of a deleted manifest stays until the next garbage collection
				v.Held = s.Store.HoldsIn(at.At(was.Digest))
			}
			if was.Digest == newest {
				v.From = until
			}
			if x := s.Store.AdmissionOf(at.At(was.Digest)).Admitted; x != nil {
				v.Admitted = x.Because
			}
			one.Was = append(one.Was, v)
		}
		one.Seen = s.Store.AsOf(at).UTC()
		if seen := one.Seen; seen.After(latest) {
			latest, answered = seen, i
		}
		if s.InBucket(at.Registry) && s.historyInBucket(ctx, &one) != nil {
			doc.Silent = []string{shared.TheBucket}
		}
		if s.Live().Upstream(at.Registry).Callers > 0 {
			one.Unknown = at.Registry + " has access: caller, so its tags are private to each client and have no history"
		}
		doc.Places = append(doc.Places, one)
	}
	if answered >= 0 {
		doc.Places[answered].Answered = true
	}
	return doc
}

// substitution returns the earlier image that a tag resolves to, if any, and the newest one with the end of its quarantine. It asks no other
// member, because mergeHistory prefers the owner's history.
func (s *service) substitution(ctx context.Context, tag content.Ref) (served, newest content.Digest, until time.Time) {
	outcomes, _ := s.AnswerDryRun(ctx, feature.DryRun{Names: []content.Ref{tag}, Mode: content.AsLastSeen}) // the mode is valid
	o := outcomes[0]
	if o.Reason == nil || o.Reason.Newest.IsZero() {
		return served, o.Digest, o.Until
	}
	if !o.Fails() {
		served = o.Digest
	}
	return served, o.Reason.Newest, o.Until
}

// mergeHistory uses the history of the member that has asked the registry last: it owns the tag. Others may know what was before.
func (s *service) mergeHistory(doc *History, others map[string]History, silent []string) {
	doc.Silent = append(doc.Silent, silent...)
	latest := -1
	for i := range doc.Places {
		one := &doc.Places[i]
		stored, known := map[string]bool{}, slices.Clone(one.Was)
		owners := s.Cluster.Router.Order(imagename.TagOf(one.Image))
		for _, name := range slices.Sorted(maps.Keys(others)) {
			other := others[name]
			if len(other.Places) != len(doc.Places) || other.Places[i].Image != one.Image {
				continue // its configuration differs
			}
			if place := other.Places[i]; place.Seen.After(one.Seen) || place.Seen.Equal(one.Seen) && slices.Index(owners, name) == 0 {
				*one = place
			}
			known = append(known, other.Places[i].Was...)
		}
		for _, was := range known {
			stored[was.Digest] = stored[was.Digest] || was.Held
		}
		one.Was = withEarlier(one.Was, known)
		for k := range one.Was {
			one.Was[k].Held = stored[one.Was[k].Digest]
		}
		one.Answered = false
		if !one.Seen.IsZero() && (latest < 0 || one.Seen.After(doc.Places[latest].Seen)) {
			latest = i
		}
	}
	if latest >= 0 {
		doc.Places[latest].Answered = true
	}
}

// withEarlier adds those versions to a history that are older than all in it, and which it does not have.
func withEarlier(history, known []HistoryVersion) []HistoryVersion {
	all := slices.Clone(history)
	slices.SortStableFunc(known, func(a, b HistoryVersion) int { return b.Since.Compare(a.Since) })
	for _, was := range known {
		older := len(all) == 0 || was.Since.Before(all[len(all)-1].Since)
		if older && !slices.ContainsFunc(all, func(v HistoryVersion) bool { return v.Digest == was.Digest }) {
			all = append(all, was)
		}
	}
	return append([]HistoryVersion{}, all...)
}
