package merge

import (
	"context"
	"sync"
	"time"
)

// Renewals keeps values that end, as logins, tokens and keys do, and gets new ones ahead of that. Requests that need the
// same one at the same time share one call. The zero value is ready to use.
type Renewals[K comparable, V any] struct {
	Fresh time.Duration // a value is renewed after this time at the latest; 0: after four fifths of its life
	Pause time.Duration // after a call there is no other for so long
	Retry time.Duration // the same after a call that failed

	CallTimeout time.Duration // as in Group

	calls Group[K, V]
	once  sync.Once  // passes CallTimeout to calls
	mu    sync.Mutex // guards kept
	kept  map[K]renewal[V]
}

// renewal is a value. After soft it is renewed, after its end it is not used.
type renewal[V any] struct {
	value      V
	soft, over time.Time
	next       time.Time // it is not renewed before
	why        error     // until then, where there is none
}

// Renew gets a new value and says when that ends.
type Renew[V any] func(context.Context) (value V, over time.Time, err error)

// maxRenewals is how many values are kept.
const maxRenewals = 4096

// Get returns the value for key. A value that is only soft is used while it is renewed. One that does not serve the
// request is renewed at once, but not before the pause is over. fresh: the value was got for this request.
func (r *Renewals[K, V]) Get(ctx context.Context, key K, serves func(V) bool, renew Renew[V]) (value V, fresh bool, err error) {
	r.once.Do(func() { r.calls.CallTimeout = r.CallTimeout })
	last, now := r.look(key), time.Now()
	valid := now.Before(last.over)
	enough := valid && serves(last.value)
	call := func(ctx context.Context) (V, error) { return r.renew(ctx, key, serves, renew) }
	switch {
	case enough && now.Before(last.soft), valid && now.Before(last.next):
		return last.value, false, nil
	case enough:
		r.calls.Start(ctx, key, call)
		return last.value, false, nil
	case now.Before(last.next):
		return value, false, last.why
	}
	value, _, err = r.calls.Do(ctx, key, 0, call)
	return value, true, err
}

func (r *Renewals[K, V]) look(key K) renewal[V] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.kept[key]
}

// renew gets a new value for key, and keeps the old one if that fails.
func (r *Renewals[K, V]) renew(ctx context.Context, key K, serves func(V) bool, renew Renew[V]) (V, error) {
	asked := time.Now()
	if last := r.look(key); asked.Before(last.soft) && serves(last.value) {
		return last.value, nil // renewed since the asker looked
	}
	value, over, err := renew(ctx)
	life := over.Sub(asked) * 4 / 5
	if r.Fresh > 0 {
		life = min(life, r.Fresh)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	next := renewal[V]{value: value, soft: asked.Add(life), over: over, next: asked.Add(r.Pause)}
	if err != nil {
		old, known := r.kept[key] // which may have been refused meanwhile
		if !known && r.Retry == 0 {
			return value, err // else wrong logins would replace the tokens of others
		}
		next = old
		next.next, next.why = time.Now().Add(r.Retry), err
	}
	r.kept = Keep(r.kept, maxRenewals, key, next)
	return value, err
}

// Refuse drops the values that were not accepted. Others are got after a pause, and until then why is the error.
func (r *Renewals[K, V]) Refuse(are func(V) bool, pause time.Duration, why error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, last := range r.kept {
		if are(last.value) {
			r.kept[key] = renewal[V]{next: time.Now().Add(pause), why: why}
		}
	}
}

// Close cancels the running calls and waits for them.
func (r *Renewals[K, V]) Close() { r.calls.Close() }

// Keep adds an entry to a map, which may be nil, and returns the map. If it is full, any other entry goes: what is kept
// so is soon known again.
func Keep[K comparable, V any](all map[K]V, most int, key K, value V) map[K]V {
	if all == nil {
		all = map[K]V{}
	}
	for other := range all {
		if len(all) < most {
			break
		}
		delete(all, other)
	}
	all[key] = value
	return all
}
