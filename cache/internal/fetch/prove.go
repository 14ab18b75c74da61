package fetch

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
)

// SampleSize is how many bytes a registry must send to prove that it has a blob. They cannot be guessed, and take only one round trip.
const SampleSize = 4 << 10

// errNoProof means that the registry has not proven that it has the stored bytes, so they must be downloaded from it.
var errNoProof = errors.New("the registry has not proven that it has this content")

// prove requests a random sample of a stored blob from a registry that never sent these bytes.
func (f *Fetcher) prove(ctx context.Context, req Request, size int64, timeout time.Duration) error {
	if req.Ref.Kind != content.KindBlob || size <= store.SmallBlob {
		return errNoProof // small enough to download it instead
	}
	req = f.Mergeable(req)
	_, _, err := f.samples.Do(ctx, mergeKeyOf(req), timeout, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, f.compareSample(ctx, req, size)
	})
	return err
}

func (f *Fetcher) compareSample(ctx context.Context, req Request, size int64) error {
	if f.permissions.IsGranted(req) { // recorded in the meantime
		return nil
	}
	own, ok := f.store.Disk.Peek(req.Ref.Digest)
	if !ok {
		return errNoProof
	}
	defer func() { _ = own.Close() }()
	off := randomOffset(size - SampleSize)
	a, err := f.Open(ctx, req, content.Want{Off: off, N: SampleSize})
	if err != nil {
		f.permissions.Revoke(req, err)
		return err
	}
	defer func() { _ = a.Body.Close() }()
	if a.Off != off || a.Size >= 0 && a.Size != size {
		return errNoProof
	}
	var theirs, ours [SampleSize]byte
	if _, err := io.ReadFull(a.Body, theirs[:]); err != nil {
		return errNoProof
	}
	if _, err := own.ReadAt(ours[:], off); err != nil {
		return errNoProof
	}
	if theirs != ours {
		if own.Verify(ctx) != nil { // the stored file is the corrupt one
			return errNoProof
		}
		f.Corrupt.Add(1)
		return content.Corrupt(req.Ref, "the upstream's bytes from %d on do not match the digest", off)
	}
	f.permissions.Prove(req, size)
	return nil
}

// randomOffset returns an offset below n that cannot be predicted.
func randomOffset(n int64) int64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails, according to its documentation
	return int64(binary.LittleEndian.Uint64(b[:]) % uint64(n))
}
