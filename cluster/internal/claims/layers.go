package claims

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Layers are fetched like any content, through the cache. Its source asks Sources for the members that may have them.

// minFree is the share of the disk that must be free to take the layers of replaced and deleted images.
const minFree = 0.05

// receiving has the parts of entries that are being fetched, each with the members that have sent its entry.
type receiving struct {
	mu      sync.Mutex
	senders map[content.Ref][]string
}

func (r *receiving) begin(ref content.Ref, sender string) (end func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.senders == nil {
		r.senders = map[content.Ref][]string{}
	}
	r.senders[ref] = append(r.senders[ref], sender)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		i := slices.Index(r.senders[ref], sender)
		if r.senders[ref] = slices.Delete(r.senders[ref], i, i+1); len(r.senders[ref]) == 0 {
			delete(r.senders, ref)
		}
	}
}

func (r *receiving) sendersOf(ref content.Ref) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.senders[ref])
}

// IsReceiving reports whether content is being fetched as a part of an entry.
func (c *Claims) IsReceiving(ref content.Ref) bool { return len(c.receiving.sendersOf(ref)) > 0 }

// Has reports whether content is a part of an entry here. Its bytes may be at other members only.
func (c *Claims) Has(ref content.Ref) bool {
	<-c.opened
	return c.replica.Has(ref)
}

// Sources returns the members to ask for a part of a pushed image, in their order: the likely ones, or all.
func (c *Claims) Sources(ref content.Ref, all bool) (members []member) {
	x, done := c.use(ref)
	defer done()
	senders := c.receiving.sendersOf(ref)
	var likely []member
	if h, _ := c.holding(x); h != nil {
		likely = append(likely, h.holders...)
	}
	likely = append(likely, c.onRing(ref, maxOrder)...)
	if all {
		likely = append(likely, c.Reachable()...)
	}
	names := slices.Concat(senders, c.keepersOf(ref))
	for _, m := range likely {
		names = append(names, m.Name)
	}
	known := c.known()
	for _, name := range names {
		if m, ok := known[name]; ok && (slices.Contains(senders, name) || !c.roster.IsAbsent(name)) {
			members = append(members, m)
			delete(known, name)
		}
	}
	return members
}

// fetcher returns what fetches the parts of entries, from a sender first. Unless they are needed, it does without those that no member has.
func (c *Claims) fetcher(ctx context.Context, sender string, needed bool) func(cache.Pin, cache.Part) error {
	ctx = content.WithKeep(content.WithUrgency(ctx, content.Repair), content.ForPush)
	return func(p cache.Pin, x cache.Part) error {
		old := p.IsUnused() && p.Unused != cache.Waiting // replaced or deleted: no push waits for it, and it takes no room from others
		if old && (needed || c.store.Room() < minFree) {
			return nil
		}
		defer c.receiving.begin(x.Ref, sender)()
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
			return fmt.Errorf("it cannot be stored at %s: %w", c.self(), content.ErrNoRoom)
		}
		return nil
	}
}

func (c *Claims) serveLayers(ctx context.Context, x *claim, _ claimRequest, from string) (any, error) {
	return struct{}{}, c.fetchLayers(ctx, x.repo, from)
}

// fetchLayers fetches what the entries of a repository lack here. After an error it continues with the other layers.
func (c *Claims) fetchLayers(ctx context.Context, repo content.Ref, sender string) (first error) {
	for pins := range slices.Chunk(c.replica.Pins(repo), entriesAtOnce) {
		release, err := c.replica.Receive(ctx, cache.Entries{Pins: pins}, c.fetcher(ctx, sender, false))
		release()
		first = cmp.Or(first, err)
		if ctx.Err() != nil || errors.Is(err, content.ErrNoRoom) {
			break
		}
	}
	return first
}
