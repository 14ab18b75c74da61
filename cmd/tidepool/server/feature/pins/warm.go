package pins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/names"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// WarmEvent is a line of the answer to an order: the progress of one image.
type WarmEvent struct {
	Schema int    `json:"schema"`
	Image  string `json:"image"`
	State  string `json:"state"` // started, moving, fetched, unchanged, failed
	Digest string `json:"digest,omitempty"`
	Have   int64  `json:"have_bytes"`
	Total  int64  `json:"total_bytes"`
	Bytes  int64  `json:"fetched_bytes"`
	Pinned bool   `json:"pinned"`
	Error  string `json:"error,omitempty"`
	// Missing are the parts of an image that the registry does not have.
	Missing []string `json:"missing,omitempty"`
}

// WarmSummary is the last line of the answer to an order.
type WarmSummary struct {
	Schema    int    `json:"schema"`
	State     string `json:"state"` // over
	Images    int    `json:"images"`
	Fetched   int    `json:"fetched"`
	Unchanged int    `json:"unchanged"`
	Failed    int    `json:"failed"`
	Partly    int    `json:"partly"` // of fetched and unchanged, those of which something is missing
	Bytes     int64  `json:"fetched_bytes"`

	Effect feature.Effect `json:"effect,omitzero"` // of pinning
}

// StateOver is the state of a WarmSummary.
const StateOver = "over"

// Warm fetches the images of an order. In a cluster, the members that own their tags pin them.
func (s *service) Warm(ctx context.Context, o admin.WarmOrder, tell func(event any)) error {
	if err := s.qualify(ctx, o.Images); err != nil {
		return err
	}
	order, err := readOrder(o)
	if err != nil {
		return err
	}
	if o.Cost || o.DryRun {
		for _, cost := range s.costOf(ctx, order, o.DryRun) {
			tell(cost)
		}
	}
	o.Cost = false // pinAtOwners calls Warm again
	if o.DryRun {
		tell(WarmSummary{Schema: feature.Schema, State: StateOver})
		return nil
	}
	if o.Pin && !o.Here {
		tell = s.withEffect(ctx, o.Images, tell)
	}
	if s.Cluster != nil && o.Pin && !o.Here {
		return s.pinAtOwners(ctx, o, tell)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Ends, cancel)()
	sum := s.warmer().Run(ctx, order, func(e warm.Event) {
		line := WarmEvent{
			Schema: feature.Schema, Image: e.Image, State: e.State.String(), Digest: e.Digest,
			Have: e.Have, Total: e.Total, Bytes: e.Bytes, Pinned: e.Pinned, Missing: e.Missing,
		}
		if e.Err != nil {
			line.Error = e.Err.Error()
		}
		tell(line)
	})
	if o.Pin {
		s.keeper.publish(ctx)
	}
	tell(WarmSummary{
		Schema: feature.Schema, State: StateOver, Images: sum.Images, Fetched: sum.Fetched, Unchanged: sum.Unchanged,
		Failed: sum.Failed, Partly: sum.Partly, Bytes: sum.Bytes,
	})
	return nil
}

// withEffect returns tell for an order that pins images. A pin changes what clients get if the tag has moved or was deleted upstream.
func (s *service) withEffect(ctx context.Context, images []string, tell func(event any)) func(event any) {
	var subjects []content.Ref
	for _, text := range images {
		if item, name, err := s.resolveItem(text); err == nil && item.One() {
			subjects = append(subjects, name.Places...)
		}
	}
	watch := s.Watch(ctx, nil, subjects...)
	return func(event any) {
		if sum, isLast := event.(WarmSummary); isLast {
			sum.Effect = watch.Effect(ctx)
			event = sum
		}
		tell(event)
	}
}

// readOrder checks an order.
func readOrder(o admin.WarmOrder) (order warm.Order, err error) {
	order = warm.Order{Images: o.Images, Newest: o.Newest, Ask: true}
	if len(o.Images) == 0 {
		err = errors.New("specify images, such as alpine:3")
	}
	if o.Newest < 0 {
		err = errors.Join(err, errors.New("newest: expected a number of tags, or 0 for all of them"))
	}
	for _, text := range o.Platforms {
		p, e := warm.ParsePlatform(text)
		order.Platforms, err = append(order.Platforms, p), errors.Join(err, e)
	}
	var r config.Referrers
	err = errors.Join(err, r.UnmarshalText([]byte(cmp.Or(o.Referrers, "once"))))
	order.Referrers = r.Mean()
	if o.Pin {
		order.Owner = feature.ManualOwner
	}
	return order, err
}

// resolveItem resolves a text of an order. For a range or a pattern it returns the repository.
func (s *service) resolveItem(text string) (item imagename.Item, name names.Name, err error) {
	if item, err = imagename.Parse(text); err != nil {
		return item, name, err
	}
	if item.One() {
		name, err = s.Live().Names.Resolve(text)
		return item, name, err
	}
	name, err = s.Live().Names.Resolve(item.Name)
	return item, name.Repository(), err
}

// qualify replaces the names that have several meanings by the one that exists. The Warmer reports invalid ones.
func (s *service) qualify(ctx context.Context, texts []string) error {
	for i, text := range texts {
		item, name, err := s.resolveItem(text)
		if err != nil || name.Meanings == nil {
			continue
		}
		if name, err = s.Locate(ctx, name); err != nil {
			return fmt.Errorf("%s: %w", text, err)
		}
		texts[i] = name.Ref.Repository().String() + strings.TrimPrefix(imagename.Clean(text), item.Name)
	}
	return nil
}
