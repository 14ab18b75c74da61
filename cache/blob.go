package cache

import (
	"context"
	"io"

	"github.com/tidepool-oci/tidepool/cache/internal/fetch"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Blob is a blob, manifest or list that is open for one reader. Read it with SendRange, or a manifest or list with Bytes, and then close
// it. It embeds a [Found], whose fields describe the content: b.Digest, b.Size, b.MediaType, b.From and so on.
type Blob fetch.Blob

// SendRange writes n bytes from offset off to w, or all the rest if n < 0. It works for stored content and for content that is still being
// downloaded.
//
// It writes at most 16 MiB at a time, and sets a new write deadline each time if w has SetWriteDeadline. It uses sendfile if w has a
// suitable ReadFrom. If w has a method FlushBeforeWait(), SendRange calls it after waiting a second for the source, so that a response's
// header is not held up.
//
// After an error, the caller must abort its response so that it does not look complete, unless no byte was written. If the bytes do not
// match the digest, the last ones are not sent and the error is ErrCorrupt. If the range is outside the content, the error is
// io.ErrUnexpectedEOF.
func (b *Blob) SendRange(ctx context.Context, w io.Writer, off, n int64) error {
	return (*fetch.Blob)(b).SendRange(ctx, w, off, n)
}

// Bytes returns the complete content if it is in memory, and otherwise nil. Manifests and lists are always in memory, and verified. The
// caller must not change the bytes.
func (b *Blob) Bytes() []byte { return (*fetch.Blob)(b).Bytes() }

// Prove waits until the content is complete and verified, after which Size is known. It is for clients that cannot distinguish an aborted
// response from a complete one.
func (b *Blob) Prove(ctx context.Context) error { return (*fetch.Blob)(b).Prove(ctx) }

// Arrived returns how many bytes of the content are available now.
func (b *Blob) Arrived() int64 { return (*fetch.Blob)(b).Arrived() }

// FromDelta reports whether the download of the blob began with a delta.
func (b *Blob) FromDelta() bool { return (*fetch.Blob)(b).FromDelta() }

// Close releases the blob. A download continues without its readers.
func (b *Blob) Close() error { return (*fetch.Blob)(b).Close() }

// Found describes the content of a Ref and where that was learned. Its fields are:
//
//	content.Desc           // MediaType, Digest and Size, which is -1 if it is not known yet
//	From   Tier
//	AsOf   time.Time       // for a tag or a list: when the source last confirmed it
//	Aged   Aged            // for a tag or a list that was stale: how it was handled
//	Over   time.Duration   // how long it has been stale, if it is served nevertheless
//	Reason *content.Reason // why a tag resolves to another digest than at the source; usually nil
//
// Its method Stale() bool reports whether it was served stale because the source was unreachable.
type Found = store.Found

// Tier says where served bytes came from: FromMemory, FromDisk, FromFlight, FromPeer or FromUpstream. It has a String method.
type Tier = store.Tier

// The tiers, the nearest first.
const (
	FromMemory   = store.FromMemory
	FromDisk     = store.FromDisk
	FromFlight   = store.FromFlight   // joined a download that another request had started
	FromPeer     = store.FromPeer     // another member of the cluster had the content
	FromUpstream = store.FromUpstream // this request, or another member for it, requested the content from the upstream registry
)

// Aged says how a stale tag or list was handled: NotAged, ServedAged, Unchanged, Changed or Unconfirmed.
type Aged = store.Aged

// The ways to handle a stale tag or list. One that is requested for the first time is NotAged.
const (
	NotAged     = store.NotAged
	ServedAged  = store.ServedAged  // served stale, while the source is asked in the background or lacks requests
	Unchanged   = store.Unchanged   // the source confirmed the known digest
	Changed     = store.Changed     // the source returned another digest
	Unconfirmed = store.Unconfirmed // served stale, because the source could not be asked
)
