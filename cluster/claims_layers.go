package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster/internal/transport"
)

// A claim brings the entries of a repository at once. Their layers stay where they are until a client or a repair needs them.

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
	ofEntry := c.protocol.IsReceiving(q.ref)
	if !hosted && !ofEntry {
		return a, false, nil
	}
	a, err = c.findPart(ctx, q, ofEntry || c.protocol.Has(q.ref))
	return a, hosted || err == nil, err
}

// openUnconfirmed answers a request that a registry has failed, if missing members may have the answer among what was pushed or imported
// under that registry's name. What a living member has is served as stale. The rest must not be called absent.
func (c *Claims) openUnconfirmed(ctx context.Context, q peerRequest, said content.Answer, failure error) (content.Answer, error) {
	mayExist := content.IsUnreachable(failure) || content.IsAbsent(failure) && c != nil && c.protocol.IsPlaced(q.ref)
	mayBePushed := c.mayHavePushes(q.ref.Registry) || !q.ref.Mutable() && c.HasPushes(q.ref)
	if !mayExist || !mayBePushed || q.want.HeldOnly || content.CallerOf(ctx) != "" {
		return said, failure
	}
	blocked := c.protocol.Blocked(q.ref)
	if blocked == nil && c.protocol.IsPlaced(q.ref) {
		c.probeReplicas(ctx, q)
		blocked = c.protocol.Blocked(q.ref)
	}
	if blocked == nil {
		return said, failure
	}
	if q.ref.Kind == content.KindManifest {
		if a, err := c.findPart(ctx, q, false); err == nil {
			a.Stale = q.ref.Mutable()
			return a, nil
		}
	}
	if !errors.Is(failure, content.ErrOffline) && !c.protocol.IsPlaced(q.ref) {
		return said, failure // an ordinary outage of the registry
	}
	return content.Answer{}, fmt.Errorf("%s: %w", q.ref, blocked)
}

// probeReplicas contacts the members that may hold a repository, so that those that stay silent count as missing. Gossip takes seconds to
// notice a crash, and the router may have skipped the member or had no reason to contact it.
func (c *Claims) probeReplicas(ctx context.Context, q peerRequest) {
	transport.Each(c.protocol.Sources(q.ref, false), func(_ int, m Member) error {
		a, err := c.askStored(ctx, m, q)
		if err == nil && a.Body != nil {
			return a.Body.Close()
		}
		return err
	})
}

// findPart asks the members that probably have a part of a pushed image, one after the other. If it is known to exist, it asks all.
func (c *Claims) findPart(ctx context.Context, q peerRequest, exists bool) (content.Answer, error) {
	var silent error
	for _, m := range c.protocol.Sources(q.ref, exists) {
		if c.router.Remotes.clientOf(m).Health.SentCorrupt(q.ref.Digest, time.Now()) {
			continue
		}
		a, err := c.askStored(ctx, m, q)
		if err == nil || ctx.Err() != nil {
			return a, err
		}
		if errors.Is(err, transport.ErrMember) {
			silent = err
		}
	}
	// A client that asks by HEAD is about to push the blob, which mends the image. It cannot do so after an error.
	if missing := c.protocol.Roster().Missing(); exists && !q.resolve && silent == nil && len(missing) > 0 {
		silent = fmt.Errorf("%s is missing", missing[0].Name)
	}
	if silent != nil && exists {
		return content.Answer{}, fmt.Errorf("%s: a cluster member that may have it is not responding: %v: %w", q.ref, silent,
			content.ErrMembersMissing)
	}
	return content.Answer{}, fmt.Errorf("%s: no member has it: %w", q.ref, content.ErrNotFound)
}

// askStored asks a member for stored content. Unlike a Router it waits for a slow member, because no registry has the content.
func (c *Claims) askStored(ctx context.Context, m Member, q peerRequest) (content.Answer, error) {
	describe := q.resolve && (q.ref.Kind == content.KindBlob || q.ref.Mutable())
	q.want.HeldOnly, q.resolve = true, false
	if describe {
		q.want.Off, q.want.N, q.want.Known = 0, 0, content.Digest{}
	}
	ctx, w := c.protocol.Watch(ctx, m)
	a, err := c.router.Remotes.clientOf(m).exchange(ctx, q, w.Cancel)
	if err = w.End(err); err != nil {
		w.Cancel(nil)
		return a, err
	}
	if describe {
		err, a.Body = a.Body.Close(), nil
	}
	return a, err
}
