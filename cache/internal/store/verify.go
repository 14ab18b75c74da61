package store

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/bounded"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// fileCost is added to the size of each file that is scrubbed, because opening a small file takes longer than reading it.
const fileCost = 32 << 10

// Scrub verifies all stored files at a limited rate, to find corruption in those that are rarely read. A negative rate turns it off.
func (s *Store) Scrub(ctx context.Context, bytesPerSecond int64) {
	if bytesPerSecond < 0 {
		return
	}
	limit := rate.NewLimiter(rate.Limit(bytesPerSecond), disk.PieceSize)
	_ = s.Disk.Walk(func(d Digest, _ int64, _ time.Time) bool {
		if limit.WaitN(ctx, fileCost) == nil {
			_ = s.rehash(ctx, d, func(piece []byte) error { return limit.WaitN(ctx, len(piece)) })
		}
		return ctx.Err() == nil
	})
}

// rehash verifies a file even if it was verified before, and removes it if it is corrupt. next is called for each piece.
func (s *Store) rehash(ctx context.Context, d Digest, next func(piece []byte) error) error {
	file, ok := s.Disk.Peek(d)
	if !ok {
		return content.ErrNotHeld
	}
	defer func() { _ = file.Close() }()
	err := file.Each(ctx, next)
	if disk.IsReadError(err) {
		s.Memory.Drop(d)
	}
	return err
}

// A file may be corrupted after it was verified, and the next scrub may be days away. A client notices earlier: the digest does not
// match, and it requests the blob again. So if a client requests a complete blob that it received a short time ago, the file is verified
// again before it is sent.

const (
	// repeatWindow is how long after a response a new request counts as a repetition. The kubelet waits up to five minutes before it retries.
	repeatWindow = 10 * time.Minute
	// rehashTTL is how long the result of such a verification is valid. A thousand clients may share one address.
	rehashTTL = time.Minute
	// hashWait is how long a client waits for the verification. Some clients give up if no response has started after 30 seconds.
	hashWait = 5 * time.Second
	// maxReceived limits the memory that clients can use to a few megabytes.
	maxReceived = 1 << 14
)

// receipt identifies a complete blob and the client that received it. An empty client means that the file was verified.
func receipt(client string, d Digest) bounded.Fingerprint {
	return bounded.FingerprintOf(struct {
		client string
		digest Digest
	}{client, d})
}

// RecordReceived notes that a client has received a complete blob.
func (s *Store) RecordReceived(client string, d Digest) {
	s.received.Add(receipt(client, d), time.Now())
}

// IsRepeated reports whether a client received a blob a short time ago, and its file has not been verified since.
func (s *Store) IsRepeated(client string, d Digest) bool {
	sent, ok := s.received.Get(receipt(client, d))
	verified, _ := s.received.Get(receipt("", d))
	return ok && time.Since(sent) < repeatWindow && time.Since(verified) > rehashTTL
}

// Recheck verifies a file that a client requests repeatedly, and reports whether it can still be used. Concurrent clients share one
// verification. If that takes too long, the file is marked to be verified while it is sent.
func (s *Store) Recheck(ctx context.Context, client string, file *disk.StoredFile) (isUsable bool) {
	_, _, err := s.rehashes.Do(ctx, file.Entry, hashWait, func(ctx context.Context) (struct{}, error) {
		if !s.IsRepeated(client, file.Digest) {
			return struct{}{}, nil // another request has verified it in the meantime
		}
		err := s.rehash(ctx, file.Digest, func([]byte) error { return nil })
		if err == nil {
			s.RecordReceived("", file.Digest)
		}
		return struct{}{}, err
	})
	if !file.IsCurrent() {
		return false
	}
	file.MustVerify = err != nil
	return true
}
