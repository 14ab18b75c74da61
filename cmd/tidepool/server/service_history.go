package server

import (
	"fmt"
	"time"
)

// History is the document GET /api/v1/history.
type History struct {
	Schema int            `json:"schema"`
	Asked  string         `json:"asked"`
	Places []HistoryPlace `json:"places"`
	Silent []string       `json:"silent,omitempty"` // members that did not answer
}

// HistoryPlace is one name under which an image is looked for.
type HistoryPlace struct {
	Image    string           `json:"image"`
	Answered bool             `json:"answered"`
	Seen     time.Time        `json:"seen,omitzero"` // when its registry last said what the tag stands for
	Was      []HistoryVersion `json:"was"`
}

type HistoryVersion struct {
	Digest string    `json:"digest"`
	Since  time.Time `json:"since"`
	Held   bool      `json:"held"`

	Served   bool      `json:"served,omitempty"`   // in place of what the registry names
	From     time.Time `json:"from,omitzero"`      // when it is served, because it is new
	Admitted string    `json:"admitted,omitempty"` // why an operator has admitted it
}

// history returns the digests that a tag had, for each of its names.
func (w *imageService) history(text string) (History, error) {
	ref, places, err := w.Find(text)
	if err == nil && ref.Tag == "" {
		err = fmt.Errorf("%q is not a tag: only tags have a history, as alpine:3", text)
	}
	if err != nil {
		return History{}, err
	}
	doc := History{Schema: Schema, Asked: ref.String(), Places: []HistoryPlace{}}
	var latest time.Time
	answered := -1
	for i, at := range places {
		one := HistoryPlace{Image: at.String(), Was: []HistoryVersion{}}
		waits := w.store.HeldTag(at)
		for _, was := range w.store.History(at) {
			v := HistoryVersion{Digest: was.Digest.String(), Since: was.Since.UTC(), Held: w.store.Holds(was.Digest), Served: was.Digest == waits.Served}
			if was.Digest == waits.Newest {
				v.From = waits.From.UTC()
			}
			if x := w.store.AdmissionOf(at.At(was.Digest)).Admitted; x != nil {
				v.Admitted = x.Because
			}
			one.Was = append(one.Was, v)
		}
		one.Seen = w.store.AsOf(at).UTC()
		if seen := one.Seen; seen.After(latest) {
			latest, answered = seen, i
		}
		doc.Places = append(doc.Places, one)
	}
	if answered >= 0 {
		doc.Places[answered].Answered = true
	}
	return doc, nil
}
