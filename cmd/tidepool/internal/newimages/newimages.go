// Package newimages carries out operators' orders to admit images, says which ones wait, and keeps what is known of them the same at all
// members and in the bucket. Package cache decides by that.
package newimages

import (
	"context"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/bucket"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/shared"
)

// Options are what a Service needs of its server.
type Options struct {
	Store  *cache.Cache
	Lists  *shared.Lists
	Bucket *bucket.Bucket // nil: there is none
	Schema int            // of the documents

	HasRules func() bool
	// PassOn has the member that owns a tag carry out an order. done is false if that is this one.
	PassOn func(ctx context.Context, tag content.Ref, path string, order any) (answer any, done bool, err error)
}

// Service is the feature at one server.
type Service struct {
	o    Options
	list *shared.List[cache.AdmissionRecord]
}

const (
	listPath   = "/admissions"        // shared.Question → shared.Reply
	admitsPath = "/admissions/admits" // content.Ref → whether the member serves it
)

// New shares what is known of images. Members without rules have it too, because rules are added member by member.
func New(o Options) *Service {
	sharing := shared.Options[cache.AdmissionRecord]{Name: "admissions", Path: listPath, Object: objectOf, Idle: func() bool { return !o.HasRules() }}
	if o.Bucket != nil {
		sharing.Bucket = o.Bucket.Admissions()
	}
	return &Service{o, shared.Share(o.Lists, o.Store.AdmissionList(), sharing)}
}

// objectOf divides the repositories among 256 objects.
func objectOf(r cache.AdmissionRecord) string {
	return content.Sum([]byte(r.Registry + "/" + r.Repo)).Hex()[:2]
}

// AnswerMembers adds the routes for other members' questions.
func (s *Service) AnswerMembers(mux *http.ServeMux) {
	mux.Handle("POST "+listPath, shared.Answer(s.list.Answer))
	mux.Handle("POST "+admitsPath, shared.Answer(func(_ context.Context, ref content.Ref) (bool, error) { return s.o.Store.Admits(ref), nil }))
}

// AdmittedAt returns what asks the other members whether one of them serves some content to its clients.
func AdmittedAt(members shared.Members) func(context.Context, content.Ref) bool {
	return func(ctx context.Context, ref content.Ref) bool {
		return shared.AskAny[bool](ctx, members, admitsPath, ref)
	}
}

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

// Waiting returns the tags that are held back, the same at all members.
func (s *Service) Waiting() (all []WaitingImage) {
	held := s.o.Store.WaitingTags()
	for _, x := range held[:min(len(held), maxWaiting)] {
		all = append(all, WaitingImage{x.Ref.String(), x.Newest.String(), x.Served.String(), x.From.UTC(), x.Rule, x.DryRun})
	}
	return all
}

// HeldEvent returns the data of the event that a tag does not give what its registry names.
func HeldEvent(x cache.HeldTag) map[string]any {
	data := map[string]any{"newest": x.Newest.String(), "rule": x.Rule, "dry_run": x.DryRun}
	if !x.Served.IsZero() {
		data["served"] = x.Served.String()
	}
	if !x.From.IsZero() {
		data["from"] = x.From.UTC()
	}
	return data
}
