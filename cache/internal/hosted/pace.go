package hosted

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// A manifest's push waits until the bucket has its layers. containerd 2.3 and later allow a response only 30 seconds, and a request five
// attempts, so they must not get far ahead of a slow bucket. A layer cannot be sent on before it is complete and verified, and once the client
// has sent it, its timeout runs. So the client is told to repeat the request. The repeated body is not needed, but the timeout does not run
// while the client is sending it, so it is read at the pace of the bucket.

const (
	// longestHold is how long a response is held after the client may have sent its last byte.
	longestHold = 20 * time.Second
	maxRepeats  = 4
	// unreadBytes is how much of a body the socket buffers may have taken. With less than this left, the client's timeout may be running.
	unreadBytes = 16 << 20
	// trickle is read each second at least, so that no proxy takes the request for idle.
	trickle = 32 << 10
)

// impatientBody is a request body that knows whether its client has such a timeout.
type impatientBody interface{ HasHeaderTimeout() bool }

var errBucketLags = fmt.Errorf("the bucket is still receiving this layer: %w", content.ErrUnavailable)

func (u *Upload) needsPacing(body io.Reader) bool {
	client, ok := body.(impatientBody)
	return u.s.Progress != nil && ok && client.HasHeaderTimeout()
}

// holdResponse waits while the bucket lags behind with a stored blob. It returns errBucketLags if the client has to repeat its request.
func (u *Upload) holdResponse(ctx context.Context, d content.Digest, received time.Time) error {
	for {
		_, done := u.s.Progress.Lag(d)
		if done == nil || !pause(ctx, done, 100*time.Millisecond) {
			return ctx.Err()
		}
		if time.Since(received) >= longestHold {
			break
		}
	}
	u.mu.Lock()
	u.used = u.s.Now()
	u.repeats++
	mayRepeat := u.repeats <= maxRepeats
	u.mu.Unlock()
	if !mayRepeat {
		return nil
	}
	u.setGone(d) // It may have expired during a long repetition.
	return errBucketLags
}

// paceRepetition reads the repeated body of a stored blob no faster than the bucket receives that.
func (u *Upload) paceRepetition(ctx context.Context, body io.Reader, d content.Digest) error {
	for read := int64(0); u.Size()-read > unreadBytes; read += trickle {
		arrived, done := u.s.Progress.Lag(d)
		if done == nil || read >= arrived && !pause(ctx, done, time.Second) {
			break
		}
		if _, err := io.CopyN(io.Discard, body, trickle); err != nil {
			break
		}
	}
	received := time.Now()
	_, _ = io.Copy(io.Discard, io.LimitReader(body, u.Size())) // The blob is stored, whatever happens to its repetition.
	return u.holdResponse(ctx, d, received)
}

// pause waits for an upload to the bucket, but no longer than a limit. It returns false if ctx has ended.
func pause(ctx context.Context, done <-chan struct{}, limit time.Duration) bool {
	select {
	case <-done:
	case <-time.After(limit):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
