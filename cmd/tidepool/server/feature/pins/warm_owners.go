package pins

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// pinAtOwners has each image pinned by the member that owns its tags, because the others ask that one for them. What such a member
// does not carry out, this one does.
func (s *service) pinAtOwners(ctx context.Context, o admin.WarmOrder, tell func(event any)) error {
	o.Here = true
	orders := map[string]admin.WarmOrder{} // by member
	for _, image := range o.Images {
		owner := s.ownerOf(ctx, image)
		one, known := orders[owner]
		if !known {
			one, one.Images = o, nil
		}
		one.Images = append(one.Images, image)
		orders[owner] = one
	}
	var mu sync.Mutex
	sum := WarmSummary{Schema: feature.Schema, State: StateOver}
	each := func(event any) {
		mu.Lock()
		defer mu.Unlock()
		if part, ok := event.(WarmSummary); ok {
			sum.Images, sum.Fetched, sum.Unchanged = sum.Images+part.Images, sum.Fetched+part.Fetched, sum.Unchanged+part.Unchanged
			sum.Failed, sum.Partly, sum.Bytes = sum.Failed+part.Failed, sum.Partly+part.Partly, sum.Bytes+part.Bytes
			return
		}
		tell(event)
	}
	var running sync.WaitGroup
	for owner, order := range orders {
		running.Go(func() {
			if owner != s.Cluster.Name {
				err := s.warmAt(ctx, owner, order, each)
				if err == nil || ctx.Err() != nil {
					return
				}
				s.warmer().Log.Warn("pinning images here, because the member that owns their tags does not do it", zap.String("member", owner), zap.Error(err))
			}
			_ = s.Warm(ctx, order, each) // the order was checked
		})
	}
	running.Wait()
	tell(sum)
	return nil
}

// ownerOf returns the member that owns the tags of an image, or of several that a text describes. If the text is not valid, it is
// this member, which says why.
func (s *service) ownerOf(ctx context.Context, text string) string {
	_, name, err := s.resolveItem(text)
	if err != nil {
		return s.Cluster.Name
	}
	return s.Cluster.Owner(s.PlaceOf(ctx, name))
}

// warmAt has another member carry out an order, and passes on its events. If it returns an error, no summary was passed on.
func (s *service) warmAt(ctx context.Context, member string, o admin.WarmOrder, tell func(event any)) error {
	answer, err := s.Cluster.Request(ctx, member, http.MethodPost, "/api/v1/warm", o)
	if err != nil {
		return err
	}
	defer answer.Close()
	lines := bufio.NewScanner(answer)
	for lines.Scan() {
		var event WarmEvent
		var sum WarmSummary
		if err := json.Unmarshal(lines.Bytes(), &event); err != nil {
			return err
		}
		if event.State != StateOver {
			tell(event)
			continue
		}
		err := json.Unmarshal(lines.Bytes(), &sum)
		if err == nil {
			tell(sum)
		}
		return err
	}
	return errors.Join(errors.New("the response is truncated"), lines.Err())
}
