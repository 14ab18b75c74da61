package download

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// If the last process did not stop cleanly, a file may be incomplete or have wrong bytes. Such a file is verified once
// before it is used.

// maxPreverified is the maximum size of a file that is verified before a range of it is sent. At 1 GB/s this takes 64
// ms.
const maxPreverified = 64 << 20

// File is a stored file that a Blob reads from.
type File struct{ *disk.StoredFile }

// send sends the rest of the range. If the file cannot be read, another source continues: the bytes sent before were
// verified or part of a range.
func (f File) send(_ context.Context, b *Blob, out *clientWriter) (err error) {
	r, before := &b.reader, out.sent
	n := min(r.end, f.Size) - r.off
	if b.hash != nil {
		err = b.sendFileChecked(out, f, r.off, n, true)
	} else {
		err = f.sendRange(b, out, n)
	}
	r.off += out.sent - before
	if err == nil {
		return io.EOF
	}
	return f.dropIfDamaged(err)
}

// dropIfDamaged removes the file and returns errAgain if err says that the file is damaged.
func (f File) dropIfDamaged(err error) error {
	if !disk.IsReadError(err) {
		return err
	}
	f.DropDamaged(err)
	return errAgain
}

// sendRange sends n bytes from the reader's position on.
func (f File) sendRange(b *Blob, out *clientWriter, n int64) error {
	off := b.reader.off
	if !f.IsVerified() {
		if off == 0 && n == f.Size {
			return f.sendVerifying(b.req.Ref, out)
		}
		if f.Size <= maxPreverified {
			if err := f.Verify(out.ctx); err != nil {
				return err
			}
		}
	}
	return out.file(f.File, off, n)
}

// sendVerifying verifies the complete file while it sends it. It sends the last piece only if the digest matches. After
// the first byte it cannot continue with another source, because the bytes that were sent were not verified.
func (f File) sendVerifying(ref content.Ref, out *clientWriter) error {
	err := f.Each(out.ctx, out.bytes)
	damage, ok := errors.AsType[*disk.ReadError](err)
	if out.sent == 0 || !ok {
		return err
	}
	return fmt.Errorf("%s: from disk: %w: %w", ref, damage.Err, content.ErrCorrupt)
}

func (f File) prove(ctx context.Context, _ *Blob) error { return f.dropIfDamaged(f.Verify(ctx)) }

func (f File) seek(r *reader, to readRange) bool {
	r.readRange = to
	return true
}

func (f File) detach(*reader) error { return f.Close() }
func (f File) sizeNow() int64       { return f.Size }

// Memory is content that is complete in memory.
type Memory []byte

func (m Memory) send(_ context.Context, b *Blob, out *clientWriter) error {
	r, before := &b.reader, out.sent
	err := b.sendChecked(out, m[r.off:min(r.end, int64(len(m)))], true)
	r.off += out.sent - before
	return cmp.Or(err, io.EOF)
}

func (m Memory) prove(context.Context, *Blob) error { return nil }

func (m Memory) seek(r *reader, to readRange) bool {
	r.readRange = to
	return true
}

func (m Memory) detach(*reader) error { return nil }
func (m Memory) sizeNow() int64       { return int64(len(m)) }
