package upstream

import (
	"context"
	"fmt"
	"hash"
	"io"
	"sync"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// verifiedBlob hashes a blob while it is being sent, because Artifactory stores any bytes under the digest that it is given. The last read
// of a corrupt blob fails, so the registry never receives all of it and cannot commit it.
type verifiedBlob struct {
	data   io.ReaderAt
	digest content.Digest
	size   int64

	mu     sync.Mutex // net/http may still be reading the body of an earlier request
	sum    hash.Hash
	hashed int64
}

// newVerifiedBlob hashes the first off bytes of u, which the registry already has. Reads must continue from there without gaps.
func newVerifiedBlob(ctx context.Context, u *Upload, off int64) (*verifiedBlob, error) {
	v := &verifiedBlob{data: u.Data, digest: u.Ref.Digest, size: u.Size, sum: u.Ref.Digest.Hash(), hashed: off}
	prefix := io.NewSectionReader(u.Data, 0, off)
	for rest := off; rest > 0; rest -= uploadPiece {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if _, err := io.CopyN(v.sum, prefix, min(rest, uploadPiece)); err != nil {
			return nil, err
		}
	}
	return v, v.mismatch()
}

func (v *verifiedBlob) ReadAt(b []byte, off int64) (int, error) {
	n, err := v.data.ReadAt(b, off)
	v.mu.Lock()
	defer v.mu.Unlock()
	if end := off + int64(n); end > v.hashed { // a request that is redirected or challenged reads its body again
		_, _ = v.sum.Write(b[v.hashed-off : n])
		v.hashed = end
	}
	if err := v.mismatch(); err != nil {
		return 0, err
	}
	return n, err
}

func (v *verifiedBlob) mismatch() error {
	if v.hashed < v.size || v.digest.Matches(v.sum) {
		return nil
	}
	return fmt.Errorf("the data to push: %w", content.ErrCorrupt)
}
