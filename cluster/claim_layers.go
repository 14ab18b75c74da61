package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// A claim brings the entries of a repository at once. Their layers stay where they are until a client or a repair needs them.

// senderKey is the context key of a request for a part of an entry. Its value is the name of the member to ask first.
type senderKey struct{}

// openPushed answers a request of this member's cache for pushed content that it does not have. done is false if it is for something else.
func (c *Claims) openPushed(ctx context.Context, q peerRequest) (a content.Answer, done bool, err error) {
	if q.want.HeldOnly || !c.Decides(q.ref.Registry) {
		return a, false, nil
	}
	hosted := c.o.Hosted(q.ref.Registry)
	if hosted && q.ref.Tag != "" && !content.RequestOf(ctx, q.ref).Keep {
		// The holder knows all tags, so this one was deleted a moment ago. Another member may still have an earlier version of it.
		return a, true, fmt.Errorf("%s: the tag was deleted: %w", q.ref, content.ErrNotFound)
	}
	if q.ref.Mutable() {
		return a, false, nil
	}
	_, ofEntry := ctx.Value(senderKey{}).(string)
	if !hosted && !ofEntry {
		return a, false, nil
	}
	<-c.opened
	a, err = c.findPart(ctx, q, ofEntry || c.replica.Has(q.ref))
	return a, hosted || err == nil, err
}

// findPart asks the members that probably have a part of a pushed image, one after the other. If it is known to exist, it asks all.
func (c *Claims) findPart(ctx context.Context, q peerRequest, exists bool) (content.Answer, error) {
	var silent error
	for _, m := range c.sources(ctx, q.ref, exists) {
		if c.router.Remotes.clientOf(m).health.sentCorrupt(q.ref.Digest, time.Now()) {
			continue
		}
		a, err := c.askStored(ctx, m, q)
		if err == nil || ctx.Err() != nil {
			return a, err
		}
		if errors.Is(err, errMember) {
			silent = err
		}
	}
	// A client that asks by HEAD is about to push the blob, which mends the image. It cannot do so after an error.
	if missing := c.roster.Missing(); exists && !q.resolve && silent == nil && len(missing) > 0 {
		silent = fmt.Errorf("%s is missing", missing[0].Name)
	}
	if silent != nil && exists {
		return content.Answer{}, fmt.Errorf("%s: a member of the cluster that may have it does not answer: %v: %w", q.ref, silent,
			content.ErrMembersMissing)
	}
	return content.Answer{}, fmt.Errorf("%s: no member has it: %w", q.ref, content.ErrNotFound)
}

// sources returns the members to ask for a part, in their order.
func (c *Claims) sources(ctx context.Context, ref content.Ref, all bool) (members []Member) {
	sender, _ := ctx.Value(senderKey{}).(string)
	likely := []Member{{Name: sender}}
	if h, _ := c.holding(c.of(ref)); h != nil {
		likely = append(likely, h.holders...)
	}
	likely = append(likely, c.owners(ref, maxPushHolders)...)
	known := c.known()
	if all {
		likely = append(likely, c.reachable()...)
	}
	for _, m := range likely {
		if now, ok := known[m.Name]; ok && !isAmong(members, m.Name) && (m.Name == sender || !c.roster.IsAbsent(m.Name)) {
			members = append(members, now)
		}
	}
	return members
}

// askStored asks a member for stored content. Unlike a Router it waits for a slow member, because no registry has the content.
func (c *Claims) askStored(ctx context.Context, m Member, q peerRequest) (content.Answer, error) {
	describe := q.resolve && q.ref.Kind == content.KindBlob
	q.want.HeldOnly, q.resolve = true, false
	if describe {
		q.want.Off, q.want.N = 0, 0
	}
	ctx, w := c.watch(ctx, m)
	a, err := c.router.Remotes.clientOf(m).exchange(ctx, q, w.cancel)
	if err = w.end(err); err != nil {
		w.cancel(nil)
		return a, err
	}
	if describe {
		err, a.Body = a.Body.Close(), nil
	}
	return a, err
}

// fetcher returns what fetches the parts of entries, from a sender first. Unless they are needed, it does without those that no member has.
func (c *Claims) fetcher(ctx context.Context, sender string, needed bool) func(cache.Pin, cache.Part) error {
	ctx = content.WithKeep(content.WithUrgency(context.WithValue(ctx, senderKey{}, sender), content.Repair))
	return func(p cache.Pin, x cache.Part) error {
		old := p.Unused != cache.Waiting // replaced or deleted: no push waits for it, and it takes no room from others
		if old && (needed || c.store.Room() < minFree) {
			return nil
		}
		b, err := c.store.Open(ctx, x.Ref, content.Whole)
		if err == nil {
			err = errors.Join(b.Prove(ctx), b.Close())
		}
		switch {
		case !needed && (errors.Is(err, content.ErrNotFound) || errors.Is(err, content.ErrOffline)):
			return nil
		case err != nil && !errors.Is(err, content.ErrNoRoom):
			return fmt.Errorf("%v: %w", err, content.ErrUnavailable)
		case !c.store.Holds(x.Digest): // it was passed through, because there is no disk space or the disk is not writable
			return fmt.Errorf("it cannot be stored at %s: %w", c.Self(), content.ErrNoRoom)
		}
		return nil
	}
}

func (c *Claims) serveLayers(ctx context.Context, x *claim, _ claimRequest, from string) (any, error) {
	return struct{}{}, c.fetchLayers(ctx, x.repo, from)
}

// fetchLayers fetches what the entries of a repository lack here.
func (c *Claims) fetchLayers(ctx context.Context, repo content.Ref, sender string) error {
	for pins := range slices.Chunk(c.replica.Pins(repo), entriesAtOnce) {
		release, err := c.replica.Receive(ctx, cache.Entries{Pins: pins}, c.fetcher(ctx, sender, false))
		release()
		if err != nil {
			return err
		}
	}
	return nil
}
