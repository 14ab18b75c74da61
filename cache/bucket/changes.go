package bucket

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Who is about to use or to delete something says so first, in an object of its own, and then reads what the others say:
//
//	push:      object, wait until nobody deletes any of it, look whether all parts are there, write what uses what, remove the object
//	deletion:  object, leave out what a push uses, look what else is used, delete the rest, remove the object
//
// So one of the two sees the other, in whatever order their requests arrive. No lock is needed, and none would be safe: its holder may
// be slow. The object is renewed, because a process that was killed leaves it behind.

const (
	pushing, deleting, failed = "push-", "delete-", "failed-push-"

	renewEvery = 15 * time.Second // the process gives up if its object was not renewed for twice that time
	changeFor  = time.Minute      // for others, the object counts that long

	lastRequests = 2 * time.Second // how long Close waits for requests that remove objects
)

// change is what this process is about to use or to delete.
type change struct {
	*Bucket
	key  string
	text []byte
	seen time.Time // when the object was written last, by the storage's clock
	stop context.CancelCauseFunc
}

// announce writes that names are about to be used or deleted, until end is called. The returned context ends if others may not see that
// any more.
func (b *Bucket) announce(ctx context.Context, kind string, repo content.Ref, names []string) (*change, context.Context, error) {
	c := &change{Bucket: b, key: b.changeKeys() + kind + rand.Text(), text: []byte(repository(repo) + "\n" + strings.Join(names, "\n"))}
	if err := c.write(ctx, c.key, c.text, Writing{Type: "text/plain"}); err != nil {
		return nil, nil, err
	}
	ctx, c.stop = context.WithCancelCause(ctx)
	b.background(func() { c.renew(ctx) })
	return c, ctx, nil
}

func (c *change) renew(ctx context.Context) {
	for system.Sleep(ctx, renewEvery) == nil {
		short, cancel := context.WithTimeout(ctx, renewEvery)
		if err := c.write(short, c.key, c.text, Writing{Type: "text/plain"}); err != nil {
			c.stop(fmt.Errorf("the bucket was unavailable for too long: %w: %w", err, content.ErrUnavailable))
		}
		cancel()
	}
}

// because returns why the change could not go on, if it was not renewed in time. Otherwise it returns err.
func (c *change) because(ctx context.Context, err error) error {
	if lost := context.Cause(ctx); err != nil && errors.Is(lost, content.ErrUnavailable) {
		return lost
	}
	return err
}

// end says that the change is done, without waiting for that.
func (c *change) end() {
	c.catalog.Store(nil)
	c.stop(nil)
	c.last(func(ctx context.Context) { _ = c.delete(ctx, c.key) }) // otherwise it counts for a minute
}

// fail is end for a push that may have written something. The clean-up looks at that later.
func (c *change) fail() {
	c.stop(nil)
	c.last(func(ctx context.Context) {
		if c.write(ctx, c.changeKeys()+failed+rand.Text(), c.text, Writing{Type: "text/plain"}) == nil {
			_ = c.delete(ctx, c.key)
		}
	})
}

// last makes requests in the background that are also made, for a short time, when the bucket is closed.
func (c *change) last(requests func(context.Context)) {
	do := func() {
		ctx, cancel := context.WithCancel(context.WithoutCancel(c.ends))
		defer cancel()
		defer context.AfterFunc(c.ends, func() { time.AfterFunc(lastRequests, cancel) })()
		requests(ctx)
	}
	if !c.background(do) {
		do()
	}
}

// others returns what others are about to use or to delete.
func (c *change) others(ctx context.Context, kind string) (map[string]bool, error) {
	var all []Object
	listed := false
	err := c.list(ctx, c.Patience, c.changeKeys(), "", maxPage, func(o Object) bool {
		if o.Key == c.key {
			c.seen, listed = o.Since, true
		} else if isMade(o.Key, c.changeKeys()+kind) {
			all = append(all, o)
		}
		return true
	})
	if err == nil && !listed {
		err = fmt.Errorf("the object store does not list an object that was just written, so changes are not safe: %w", content.ErrUnavailable)
	}
	if err != nil {
		return nil, err
	}
	texts := make([]string, len(all))
	err = each(ctx, len(all), func(ctx context.Context, i int) error {
		if c.seen.Sub(all[i].Since) > changeFor {
			return nil // its process has ended
		}
		if text, ok := c.changes.Get(all[i].Key); ok {
			texts[i] = text
			return nil
		}
		data, _, err := c.read(ctx, all[i].Key, c.Patience)
		if err == nil {
			texts[i] = string(data)
			c.changes.Add(all[i].Key, texts[i]) // it is never changed
		}
		return unlessMissing(err)
	})
	names := map[string]bool{}
	for _, text := range texts {
		_, rest, _ := strings.Cut(text, "\n")
		for name := range strings.SplitSeq(rest, "\n") {
			names[name] = true
		}
	}
	return names, err
}

// now returns the time, after others. A server whose clock is wrong uses the storage's: by the rules, the newest tags stay, and others do not.
func (c *change) now() time.Time {
	if now := time.Now(); now.Sub(c.seen).Abs() < changeFor {
		return now
	}
	return c.seen
}

// awaitDeletions returns when nobody deletes what is about to be used.
func (c *change) awaitDeletions(ctx context.Context, names []string, patience time.Duration) error {
	for range whileBusy.TriesFor(ctx, patience) {
		gone, err := c.others(ctx, deleting)
		if err != nil || !slices.ContainsFunc(names, func(name string) bool { return gone[name] }) {
			return err
		}
	}
	return fmt.Errorf("a part of the image is being deleted: %w", content.ErrUnavailable)
}

// whileBusy has the pauses while another change is in the way.
var whileBusy = retry.Backoff{First: 200 * time.Millisecond, Longest: 200 * time.Millisecond}

// deleting calls remove with what must stay, because a push is about to use it.
func (b *Bucket) deleting(ctx context.Context, repo content.Ref, names []string, remove func(ctx context.Context, busy map[string]bool) error) error {
	c, ctx, err := b.announce(ctx, deleting, repo, names)
	if err != nil {
		return err
	}
	defer c.end()
	busy, err := c.others(ctx, pushing)
	if err != nil {
		return err
	}
	return c.because(ctx, remove(ctx, busy))
}

func repository(ref content.Ref) string { return ref.Registry + "/" + ref.Repo }

// tagName is how a change names a tag.
func tagName(tag content.Ref) string { return repository(tag) + ":" + tag.Tag }
