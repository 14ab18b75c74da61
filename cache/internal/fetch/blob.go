package fetch

import (
	"context"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/download"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// Blob is content that is open for one reader. Manifests and lists are always complete in memory and verified. Other programs know this
// type as cache.Blob, so all its exported members are part of the released API.
type Blob struct {
	store.Found
	fetcher *Fetcher
	content download.Blob

	downloading *Request // nil if the content was stored
}

// Bytes returns the complete content if it is in memory, and otherwise nil. Manifests and lists are always in memory.
// The caller must not change the bytes.
func (b *Blob) Bytes() []byte { return b.content.Bytes() }

// Close releases the blob. A download continues without its readers.
func (b *Blob) Close() error { return b.content.Close() }

// FromDelta reports whether the download of the blob has begun with a delta.
func (b *Blob) FromDelta() bool { return b.From == store.FromUpstream && b.content.From.Delta }

// Arrived returns how many bytes of the content are available now.
func (b *Blob) Arrived() int64 { return b.content.Arrived() }

// SendRange writes n bytes from offset off to w. If n < 0 it writes to the end. It works for stored content and for
// content that is still being downloaded.
//
// It writes at most 16 MiB at a time, and sets a new write deadline each time if w has SetWriteDeadline. It uses
// sendfile if w has a suitable ReadFrom. If w has a method FlushBeforeWait(), SendRange calls it after waiting a second for
// the source, so that a response's header is not held up.
//
// After an error the caller must abort the response, unless no byte was written: the response must not look complete.
// If the bytes do not match the digest, the last ones are not sent and the error is ErrCorrupt. If the range is outside
// the content, the error is io.ErrUnexpectedEOF.
func (b *Blob) SendRange(ctx context.Context, w io.Writer, off, n int64) error {
	s := b.fetcher.store
	client := content.ClientOf(ctx)
	isWhole := off == 0 && (n < 0 || n == b.Size)
	watchesRepeats := isWhole && client != "" && b.Bytes() == nil
	if file := b.content.File(); watchesRepeats && file != nil && s.IsRepeated(client, file.Digest) {
		if !s.Recheck(ctx, client, file) {
			_ = b.content.Detach() // the bytes then come from a new download
		}
	}
	sent, err := b.content.SendRange(ctx, w, off, n)
	b.Size = b.content.Size
	b.fetcher.Sent.Add(uint64(sent))
	if err != nil && b.downloading != nil && b.fetcher.Interrupted != nil {
		hasSourceFailed := content.IsUnreachable(err) && ctx.Err() == nil
		if hasSourceFailed || b.content.IsStarved() { // A client may also leave for reasons of its own.
			b.fetcher.Interrupted(*b.downloading)
		}
	}
	if err == nil && watchesRepeats {
		s.RecordReceived(client, b.Digest)
	}
	return err
}

// Prove waits until the content is complete and verified. It is for clients that cannot distinguish an aborted response
// from a complete one. Desc.Size is known afterwards.
func (b *Blob) Prove(ctx context.Context) error {
	err := b.content.Prove(ctx)
	b.Size = b.content.Size
	return err
}
