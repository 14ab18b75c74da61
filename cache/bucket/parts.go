package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	// maxSinglePut is the largest object that is written by one request. The protocol allows 5 GiB, but after a failure all of it is
	// sent again.
	maxSinglePut = 1 << 30
	// partSize is the size of all parts but the last. Some storages want them to be equal.
	partSize = 64 << 20
	// partsAtOnce is how many parts of an object are sent at the same time.
	partsAtOnce = 4
	// maxParts is the most that the protocol allows.
	maxParts = 10_000
)

// putParts writes a large object in parts. If that fails, the parts stay, and the next try sends only the rest, whichever process makes it:
// a key has a digest, so all send the same. Client.DropUnfinished deletes what nobody continues.
func (c *Client) putParts(ctx context.Context, key string, body io.ReaderAt, size int64, o minio.PutObjectOptions) error {
	length := int64(partSize)
	for length*maxParts < size {
		length *= 2
	}
	id, there, err := c.unfinished(ctx, key)
	if err != nil || id == "" { // the login may be allowed to write, and not to list uploads
		if id, err = c.core.NewMultipartUpload(ctx, c.bucket, key, o); err != nil {
			return c.failed(ctx, "write", key, err)
		}
		there = nil
	}
	parts := make([]minio.CompletePart, (size+length-1)/length)
	all, inner := errgroup.WithContext(ctx)
	all.SetLimit(partsAtOnce)
	for i := range parts {
		part := io.NewSectionReader(body, int64(i)*length, min(length, size-int64(i)*length))
		parts[i].PartNumber = i + 1
		if have := there[i+1]; have.Size == part.Size() {
			parts[i].ETag = have.ETag
			continue
		}
		all.Go(func() (err error) {
			parts[i].ETag, err = c.putPart(inner, key, id, i+1, part)
			return err
		})
	}
	if err = all.Wait(); err == nil {
		_, err = c.core.CompleteMultipartUpload(withSilence(ctx, longSilence), c.bucket, key, id, parts, minio.PutObjectOptions{})
		err = c.failed(ctx, "write", key, err)
	}
	if errors.Is(err, content.ErrNotFound) { // another process has completed the same upload, or it was too old
		if o, e := c.Stat(ctx, key); e == nil && o.Size == size {
			return nil
		}
		err = fmt.Errorf("%v: %w", err, content.ErrUnavailable) // and not ErrNotFound
	}
	return err
}

// unfinished returns an upload of an object that was begun earlier, and its parts. id is "" if there is none.
func (c *Client) unfinished(ctx context.Context, key string) (id string, parts map[int]minio.ObjectPart, err error) {
	found, err := c.core.ListMultipartUploads(ctx, c.bucket, key, "", "", "", maxPage)
	if err != nil {
		return "", nil, err
	}
	for _, u := range found.Uploads {
		if u.Key == key {
			id = u.UploadID
		}
	}
	parts = map[int]minio.ObjectPart{}
	for last := 0; id != ""; {
		page, err := c.core.ListObjectParts(ctx, c.bucket, key, id, last, maxPage)
		if minio.ToErrorResponse(err).Code == minio.NoSuchUpload {
			return "", nil, nil // it was completed a moment ago
		}
		if err != nil {
			return "", nil, err
		}
		for _, x := range page.ObjectParts {
			parts[x.PartNumber] = x
		}
		if !page.IsTruncated || page.NextPartNumberMarker <= last {
			break
		}
		last = page.NextPartNumberMarker
	}
	return id, parts, nil
}

// DropUnfinished implements Objects.
func (c *Client) DropUnfinished(ctx context.Context, prefix string, before time.Time) error {
	key, id := "", ""
	for {
		page, err := c.core.ListMultipartUploads(ctx, c.bucket, prefix, key, id, "", maxPage)
		if err != nil {
			return c.failed(ctx, "list the unfinished uploads below", prefix, err)
		}
		for _, u := range page.Uploads {
			if u.Initiated.Before(before) {
				err := c.failed(ctx, "cancel the upload of", u.Key, c.core.AbortMultipartUpload(ctx, c.bucket, u.Key, u.UploadID))
				if err != nil && !errors.Is(err, content.ErrNotFound) {
					return err
				}
			}
		}
		if !page.IsTruncated || page.NextKeyMarker == key && page.NextUploadIDMarker == id {
			return nil
		}
		key, id = page.NextKeyMarker, page.NextUploadIDMarker
	}
}

func (c *Client) putPart(ctx context.Context, key, id string, number int, part *io.SectionReader) (etag string, err error) {
	err = c.send(ctx, key, part, content.Digest{}, func(ctx context.Context, body io.Reader, md5, sha256 string) error {
		done, err := c.core.PutObjectPart(ctx, c.bucket, key, id, number, body, part.Size(),
			minio.PutObjectPartOptions{Md5Base64: md5, Sha256Hex: sha256, DisableContentSha256: true})
		etag = done.ETag
		return err
	})
	return etag, err
}
