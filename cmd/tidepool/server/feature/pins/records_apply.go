package pins

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
)

// applyOrder has the member that owns an image's tags carry out a record.
type applyOrder struct {
	Pin  feature.Pin `json:"pin"`
	From string      `json:"from,omitempty"` // the member that has the content; empty: it is fetched
}

type openPart = func(cache.Part) (io.ReadCloser, error)

// Apply implements feature.PinKeeper.
func (k *keeper) Apply(ctx context.Context, x feature.Pin, open openPart) error {
	p := feature.PinOf(x)
	if err := errors.Join(x.Check(), p.Check()); err != nil {
		return err
	}
	if !k.isRestorable(p) || len(p.Parts) == 0 || x.Of != feature.PinKey(p.Owner, p.Ref) {
		return errors.New("it is not a pin or a rollback, or its upstream has access: caller")
	}
	owner := k.Cluster.Owner(p.Ref)
	if k.Cluster != nil && p.Owner == cache.HeldOwner {
		owner = append(k.Cluster.Claims.Order(p.Ref), owner)[0]
	}
	switch {
	case owner == k.Cluster.Self():
		return k.applyHere(ctx, x, open)
	case open == nil:
		return k.Cluster.Ask(ctx, owner, applyPath, applyOrder{Pin: x}, &struct{}{})
	}
	return k.Store.Stage(ctx, p.Parts, open, func() error {
		return k.Cluster.Ask(ctx, owner, applyPath, applyOrder{x, k.Cluster.Self()}, &struct{}{})
	})
}

func (k *keeper) answerApply(ctx context.Context, o applyOrder) (struct{}, error) {
	var open openPart
	if o.From != "" {
		open = func(x cache.Part) (io.ReadCloser, error) {
			return k.Cluster.Request(ctx, o.From, http.MethodPost, partPath, x.Content())
		}
	}
	return struct{}{}, k.applyHere(ctx, o.Pin, open)
}

func (k *keeper) servePart(w http.ResponseWriter, req *http.Request) {
	var ref content.Ref
	if err := json.NewDecoder(io.LimitReader(req.Body, feature.MaxText)).Decode(&ref); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	file, size, err := k.Store.Stored(ref)
	if err != nil {
		http.Error(w, err.Error(), http.StatusGone)
		return
	}
	defer file.Close()
	_, _ = io.Copy(w, io.NewSectionReader(file, 0, size)) // the receiver verifies it
}

func (k *keeper) applyHere(ctx context.Context, x feature.Pin, open openPart) error {
	return k.applyAs(ctx, x, x.Value.Owner, open)
}

func (k *keeper) applyAs(ctx context.Context, x feature.Pin, owner string, open openPart) error {
	p := feature.PinOf(x)
	p.Owner = owner
	// The decision was made before, so it applies to a recalled or quarantined image too, unless the pin must be fetched anew.
	ctx = content.WithKeep(ctx, cmp.Or(content.RecipientOf(ctx), content.ForPush))
	if open == nil {
		p.Parts = k.withCurrentReferrers(ctx, p.Parts)
	}
	return k.Store.Stage(ctx, p.Parts, open, func() (err error) {
		if latest, _ := k.records.Get(x.Of); latest.At.After(x.At) || k.endOf(x.Value).After(x.At) {
			return nil // a newer decision stands
		}
		if p.Owner == cache.HeldOwner {
			err = k.rollBack(ctx, p)
		} else {
			err = k.Store.Pin(ctx, p)
		}
		if err == nil && p.Owner != warm.RulesOwner {
			_, _ = k.records.Merge(x) // Apply has checked it
			k.publish(ctx)
		}
		return err
	})
}

func (k *keeper) rollBack(ctx context.Context, p cache.Pin) error {
	if k.Live().Hosted(p.Ref.Registry) { // Retag would push it
		return fmt.Errorf("%s is not an upstream here: restore the configuration first", p.Ref.Registry)
	}
	_, err := k.Store.Retag(ctx, p.Ref, p.Manifest())
	return err
}

// withCurrentReferrers replaces the lists of referrers among some parts, because no registry serves an earlier version of such a list.
func (k *keeper) withCurrentReferrers(ctx context.Context, parts []cache.Part) (current []cache.Part) {
	for _, x := range parts {
		if x.Ref.Kind == content.KindReferrers {
			list, err := k.Store.Open(ctx, x.Ref, content.Whole)
			if err != nil {
				continue
			}
			_ = list.Close() // it is in memory
			x = cache.Part{Ref: x.Ref, Desc: list.Desc, AsOf: list.AsOf}
		}
		current = append(current, x)
	}
	return current
}
