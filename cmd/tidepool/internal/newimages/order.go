package newimages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// Admitted is the answer of POST /api/v1/admit: what a client gets that pulls an image.
type Admitted struct {
	Schema   int       `json:"schema"`
	Image    string    `json:"image"`            // with the tag, if it has one
	Digest   string    `json:"digest,omitempty"` // which its registry names
	Rule     string    `json:"rule,omitempty"`   // as in the configuration; "": none
	Admitted bool      `json:"admitted"`         // the digest was admitted by this order
	Served   string    `json:"served,omitempty"` // what clients get; "": nothing
	Refused  string    `json:"refused,omitempty"`
	From     time.Time `json:"from,omitzero"`    // when clients get the digest without an order
	Silent   []string  `json:"silent,omitempty"` // members that were not told yet
}

// Order admits the image at a place for an operator. In a cluster, the member that owns the tag knows what its registry names.
func (s *Service) Order(ctx context.Context, o admin.AdmitOrder, operator string, at content.Ref) (any, error) {
	o.Because, o.By = strings.TrimSpace(content.OneLine(o.Because)), cmp.Or(o.By, operator)
	if o.Because == "" && !o.DryRun {
		return nil, errors.New("say why: it is shown in the list of what was admitted")
	}
	if !o.Here {
		o.Here = true
		if answer, done, err := s.o.PassOn(ctx, at, "/api/v1/admit", o); done {
			return answer, err
		}
	}
	x, err := s.o.Store.Explain(ctx, at)
	if err == nil && !o.DryRun {
		x, err = s.admit(ctx, at, x, cache.AdmissionException{At: time.Now().UTC(), Because: o.Because, By: o.By})
	}
	if err != nil {
		return nil, err
	}
	doc := Admitted{Schema: s.o.Schema, Image: at.String(), Digest: x.Newest.String(), Rule: x.Rule, Admitted: !o.DryRun,
		Served: x.Served.String(), From: x.From.UTC()}
	if x.Refused != nil {
		doc.Refused = x.Refused.Error()
	}
	if !o.DryRun {
		doc.Silent = s.list.Tell(ctx)
	}
	return doc, nil
}

// admit admits the newest digest of x, and returns what clients get then.
func (s *Service) admit(ctx context.Context, at content.Ref, x cache.Explanation, why cache.AdmissionException) (cache.Explanation, error) {
	if x.Rule == "" {
		return x, fmt.Errorf("%s: no rule holds images of this repository back", at)
	}
	if errors.Is(x.Refused, content.ErrUnsigned) {
		return x, fmt.Errorf("%w. An order replaces an age, but no signature: sign the image, or write a rule for its repository before %s",
			x.Refused, x.Rule)
	}
	if err := s.o.Store.Admit(at.At(x.Newest), why); err != nil {
		return x, err
	}
	return s.o.Store.Explain(ctx, at)
}
