package disk

import "github.com/tidepool-oci/tidepool/cache/content"

// Client is the kind of client for which content is downloaded. It decides whether the content may take room from protected images.
type Client uint8

// The kinds of client. If several want the same content, the greatest counts.
const (
	Bulk    Client = iota // a scanner or a copying tool
	Other                 // any other client, or tidepool itself
	Runtime               // a container runtime or a builder; only these may borrow protected room
)

// clients remembers who wants the content that is being downloaded. A later digest with the same slot replaces an earlier one.
type clients []clientSlot

type clientSlot struct {
	mark    uint32 // bits of the digest other than those that select the slot; 0 if the slot is empty
	client  Client
	isAhead bool // see RequestAhead
}

const clientSlots = 1 << 14

func (c clients) slot(d content.Digest) (slot *clientSlot, mark uint32) {
	n, mark := findBucket(d)
	return &c[n%clientSlots], mark | 1
}

// claim returns the slot of a digest, which it takes from any other.
func (c clients) claim(d content.Digest) *clientSlot {
	slot, mark := c.slot(d)
	if slot.mark != mark {
		*slot = clientSlot{mark: mark}
	}
	return slot
}

func (c clients) of(d content.Digest) Client {
	if slot, mark := c.slot(d); slot.mark == mark {
		return slot.client
	}
	return Other
}

// take returns the client of a download that has finished, and forgets it.
func (c clients) take(d content.Digest) Client {
	client := c.of(d)
	if slot, mark := c.slot(d); slot.mark == mark {
		*slot = clientSlot{}
	}
	return client
}

// NoteClient records that a client needs content that is not stored.
func (b *Index) NoteClient(d content.Digest, client Client) {
	b.mu.Lock()
	defer b.mu.Unlock()
	slot := b.clients.claim(d)
	slot.client = max(slot.client, client)
}

// RequestAhead counts the request for a layer that is fetched just before its client asks for it. The layer is admitted like one that was
// requested twice, or the download would be wasted. But it has only one use, or every image's first layer would be evicted before the rest.
func (b *Index) RequestAhead(d content.Digest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.find(Key{Digest: d}) == 0 {
		b.requests.remember(d, min(b.requests.of(d)+1, maxUses))
		b.clients.claim(d).isAhead = true
	}
}

// isInDemand reports whether content that is not stored has been requested again, or is about to be. b.mu must be held.
func (b *Index) isInDemand(d content.Digest) bool {
	slot, mark := b.clients.slot(d)
	return b.requests.of(d) > 1 || slot.mark == mark && slot.isAhead
}
