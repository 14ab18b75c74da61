package bucket

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// MinDirect is the size of the smallest blob that clients get from the bucket themselves. For smaller ones, the additional request
	// takes longer than it saves.
	MinDirect = 32 << 20
	// directFor is how long a URL for a client is valid. After that, the client has to ask here again.
	directFor, minDirectFor = 10 * time.Minute, time.Minute
)

// errNotDirect means that a client must get a blob from this server.
var errNotDirect = errors.New("not available for direct download")

// Sign implements Objects.
func (c *Client) Sign(ctx context.Context, key string, valid time.Duration) (string, error) {
	if c.google {
		return "", fmt.Errorf("a Google token cannot sign URLs: %w", errNotDirect)
	}
	login, err := c.keys.get(ctx)
	if err != nil {
		return "", err
	}
	if !login.Ends.IsZero() { // the URL ends with the login that has signed it
		valid = min(valid, time.Until(login.Ends))
	}
	if valid < minDirectFor {
		return "", fmt.Errorf("the bucket's credentials expire in %v: %w", valid, errNotDirect)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.public.of(c.bucket, key), nil)
	if err != nil {
		return "", fmt.Errorf("sign the URL of %s: %w", key, err)
	}
	return signer.PreSignV4(*r, login.AccessKey, login.SecretKey, login.Session, c.region, int64(valid/time.Second)).URL.String(), nil
}

// Direct returns a URL by which a client reads a large blob from the bucket. The error says why the client should read it from here.
func (b *Bucket) Direct(ctx context.Context, blob content.Ref) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	size, err := b.sizeOf(ctx, blob, shortPatience)
	if err != nil {
		return "", err
	}
	return b.sign(ctx, blob.Digest, size)
}

func (b *Bucket) sign(ctx context.Context, d content.Digest, size int64) (string, error) {
	if size < MinDirect {
		return "", errNotDirect
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if _, err := b.Objects.Stat(ctx, b.blobKey(d)); err != nil { // the client could not ask here again
		return "", err
	}
	return b.Objects.Sign(ctx, b.blobKey(d), directFor)
}

// Direct is like that of a Bucket.
func (c *Cached) Direct(ctx context.Context, blob content.Ref) (string, error) {
	if !c.keeps(ctx, blob, content.Whole) {
		return "", errNotDirect
	}
	if c.pause() > 0 {
		return "", errSlow
	}
	r, err := c.sizeOf(ctx, blob)
	if err == nil {
		_, err = c.allowed(ctx, blob, r)
	}
	if err != nil {
		return "", err
	}
	at, err := c.in.sign(ctx, blob.Digest, r.size)
	if errors.Is(err, content.ErrUnavailable) {
		c.failed(ctx, errSlow)
	}
	return at, err
}
