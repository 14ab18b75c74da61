package shares

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/shared"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// Pulls is the part of the status about pull rate limits, for the whole cluster.
type Pulls struct {
	Spenders      []upstream.Spender  `json:"spenders,omitempty"`
	HeldBackCount int                 `json:"held_back_count,omitempty"`
	HeldBack      []cache.HeldBackTag `json:"held_back,omitempty"`
}

// maxHeldBack is how many tags the status lists.
const maxHeldBack = 100

var _ feature.ClusterStatus = (*service)(nil)

func (s *service) StatusQuestions() shared.Questions {
	return shared.Questions{heldBackPath: struct{}{}}
}

func (s *service) Status(ctx context.Context) any {
	doc := &Pulls{Spenders: s.Live().Registries.Spenders(), HeldBack: s.Store.HeldBack()}
	if !feature.MayShowClients(ctx) {
		doc.Spenders = anonymized(doc.Spenders)
	}
	if s.Cluster != nil {
		others, _ := feature.StatusAnswers[[]cache.HeldBackTag](ctx, heldBackPath)
		for _, tags := range others {
			doc.HeldBack = append(doc.HeldBack, tags...)
		}
		slices.SortFunc(doc.HeldBack, func(a, b cache.HeldBackTag) int {
			return cmp.Or(cmp.Compare(a.Image, b.Image), a.Since.Compare(b.Since))
		})
		doc.HeldBack = slices.CompactFunc(doc.HeldBack, func(a, b cache.HeldBackTag) bool { return a.Image == b.Image })
	}
	if len(doc.Spenders)+len(doc.HeldBack) == 0 {
		return nil
	}
	doc.HeldBackCount, doc.HeldBack = len(doc.HeldBack), doc.HeldBack[:min(len(doc.HeldBack), maxHeldBack)]
	return doc
}

// anonymized returns the spenders for a reader who may not see clients: with networks in place of addresses, and without identities.
func anonymized(all []upstream.Spender) []upstream.Spender {
	for i, s := range all {
		switch kind, name, isClient := strings.Cut(s.Client, ":"); {
		case kind == "network":
			all[i].Client = kind + ":" + metrics.Network(name)
		case isClient:
			all[i].Client = kind + ":*"
		}
		all[i].Share = ""
	}
	return all
}

// Health reports the tags that this member holds back. Clients are still served, so it does not fail the check.
func (s *service) Health() []admin.Check {
	tags := s.Store.HeldBack()
	if len(tags) == 0 {
		return nil
	}
	err := fmt.Errorf("%d held back to save pulls, so clients get older images: tidepool status lists them", len(tags))
	return []admin.Check{{Name: "moved tags", Mild: true, Err: err}}
}
