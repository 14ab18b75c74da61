package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// changesPath is for POST requests that return what was pushed and deleted at a member: changesRequest → []changeDoc.
const changesPath = "/v1/changes"

// changedPath is for POST requests that tell of one change: changeDoc.
const changedPath = "/v1/changed"

type changesRequest struct {
	Since time.Time `json:"since"`
}

// changeDoc says that a name was pushed or deleted.
type changeDoc struct {
	Name    transport.Object `json:"name"`
	Owner   string           `json:"owner"`
	At      time.Time        `json:"at"`
	Deleted bool             `json:"deleted,omitempty"`
}

const (
	// maxChanges is the maximum number of changes in a response. With names of the usual length it has a quarter of maxReplySize.
	maxChanges = 2000
	// compareTimeout is how long a member that starts waits for the others before it serves what was pushed. If it cannot reach
	// them, its content is the best there is.
	compareTimeout = 10 * time.Second
	// compareAlone is how long it waits if it finds no other member.
	compareAlone = 3 * time.Second
	// compareRetry is the pause after a member did not answer.
	compareRetry = time.Second
)

// PushStore has the changes of pushed content. *cache.Cache implements it.
type PushStore interface {
	PushChanges(since time.Time, n int) []cache.PushChange
	HearPushChange(cache.PushChange) (removed bool, err error)
	Hint(key string) string
	LeaveHint(key, word string)
}

// Comparison asks each member that appears what was pushed and deleted there. Claims use it for members of earlier versions.
//
// Other programs should use Claims, by which no member answers before it knows what the others have.
type Comparison struct {
	Router   *Router
	Store    PushStore
	Changed  func() <-chan struct{} // returns a channel that is closed at the next change of the members
	Announce func()                 // tells the other members that something was pushed here, or deleted
	Log      *zap.Logger            // optional

	once sync.Once
	done chan struct{} // closed after the first round
}

func (c *Comparison) prepare() { c.once.Do(func() { c.done = make(chan struct{}) }) }

// Done returns a channel that is closed when all members were asked once, or did not answer in time.
func (c *Comparison) Done() <-chan struct{} {
	c.prepare()
	return c.done
}

// Run compares with each member that appears, until ctx ends.
func (c *Comparison) Run(ctx context.Context) error {
	c.prepare()
	first := sync.OnceFunc(func() { close(c.done) })
	defer first()
	began, compared, announced := time.Now(), map[string]bool{}, false
	for ctx.Err() == nil {
		changed := c.Changed()
		if !announced && len(c.Store.PushChanges(time.Time{}, 1)) > 0 {
			c.Announce()
			announced = true
		}
		complete := c.round(ctx, compared, func(m Member) bool { return m.Pushes })
		if !announced || complete && (c.Router.view() != nil || time.Since(began) >= compareAlone) || time.Since(began) >= compareTimeout {
			first()
		}
		select {
		case <-changed:
		case <-time.After(compareRetry):
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// round compares with the wanted members that have appeared since the last round. It reports whether all have answered.
func (c *Comparison) round(ctx context.Context, compared map[string]bool, wanted func(Member) bool) (complete bool) {
	v := c.Router.view()
	if v == nil {
		clear(compared)
		return true
	}
	maps.DeleteFunc(compared, func(name string, _ bool) bool { return v.Members[name].State != Ready })
	complete = true
	for name, m := range v.Members {
		if name == v.Self || compared[name] || !wanted(m) {
			continue
		}
		if err := c.compareWith(ctx, m, time.Time{}); err != nil {
			orNop(c.Log).Debug("cannot compare pushed content with another member", zap.String("member", name), zap.Error(err))
			complete = false
			continue
		}
		compared[name] = true
	}
	return complete
}

// compareWith applies what was pushed and deleted at a member since a time.
func (c *Comparison) compareWith(ctx context.Context, m Member, since time.Time) error {
	for {
		var list []changeDoc
		ctx, cancel := context.WithTimeout(ctx, transport.HeaderTimeout)
		err := c.Router.Remotes.clientOf(m).Post(ctx, changesPath, changesRequest{since}, &list)
		cancel()
		if errors.Is(err, transport.ErrNotUnderstood) {
			return nil // a member of an earlier version
		}
		if err != nil {
			return err
		}
		for _, x := range list {
			if err := x.apply(c.Store); err != nil {
				return err
			}
		}
		if len(list) < maxChanges || !list[len(list)-1].At.After(since) {
			return nil
		}
		last := list[len(list)-1].At
		since = last.Add(-1)
		if list[0].At.Equal(last) { // otherwise, further ones may have the time of the last one
			since = last
		}
	}
}

func (x changeDoc) apply(to PushStore) error {
	ref, err := x.Name.AnyRef()
	if err != nil || !IsPushed(x.Owner) {
		return errors.Join(transport.ErrInvalidRequest, err)
	}
	_, err = to.HearPushChange(cache.PushChange{Removal: cache.Removal{Owner: x.Owner, Ref: ref, At: x.At}, Deleted: x.Deleted})
	return err
}

// changed applies a change at another member.
func (t *CopyReceiver) changed(_ context.Context, body *json.Decoder) (any, error) {
	var x changeDoc
	store, ok := t.Store.(PushStore)
	if err := body.Decode(&x); err != nil || !ok {
		return nil, transport.ErrInvalidRequest
	}
	return struct{}{}, x.apply(store)
}

// changes responds with what was pushed and deleted here.
func (t *CopyReceiver) changes(_ context.Context, body *json.Decoder) (any, error) {
	var q changesRequest
	store, ok := t.Store.(PushStore)
	if err := body.Decode(&q); err != nil || !ok {
		return nil, transport.ErrInvalidRequest
	}
	list := []changeDoc{}
	for _, x := range store.PushChanges(q.Since, maxChanges) {
		list = append(list, changeDoc{transport.ObjectOf(x.Ref, 0), x.Owner, x.At, x.Deleted})
	}
	return list, nil
}
