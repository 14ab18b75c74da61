package bucket

import (
	"context"
	"iter"

	"github.com/minio/minio-go/v7"
)

// maxPage is how many objects an answer of the S3 protocol has at most.
const maxPage = 1000

// listing lets the pages of one list follow the store's continuation tokens. Starting after a page's last key is not reliable: MinIO then omits
// objects if one directory's name begins with another's.
type listing struct {
	next  func() (minio.ObjectInfo, bool) // nil before the first page, and after a failure
	stop  func()
	ahead []Object // the first object of the next page
}

type listingKey struct{}

// withListing returns a context for the calls of List that read one list from start to end.
func withListing(ctx context.Context) (_ context.Context, end func()) {
	l := new(listing)
	return context.WithValue(ctx, listingKey{}, l), l.end
}

func (l *listing) end() {
	if l.stop != nil {
		l.stop()
	}
	*l = listing{}
}

// List implements Objects.
func (c *Client) List(ctx context.Context, prefix, after string, n int) (list []Object, more bool, err error) {
	l, ok := ctx.Value(listingKey{}).(*listing)
	if !ok {
		l = new(listing)
		defer l.end()
	}
	if l.next == nil {
		l.next, l.stop = iter.Pull(c.core.ListObjectsIter(ctx, c.bucket, minio.ListObjectsOptions{
			Prefix: prefix, StartAfter: after, Recursive: true, MaxKeys: min(n+1, maxPage), UseV1: c.google,
		}))
	}
	for list = l.ahead; len(list) <= n; {
		o, ok := l.next()
		if !ok {
			return list, false, ctx.Err()
		}
		if o.Err != nil {
			l.end()
			return nil, false, c.failed(ctx, "list", prefix, o.Err)
		}
		list = append(list, Object{Key: o.Key, ETag: o.ETag, Size: o.Size, Since: o.LastModified})
	}
	l.ahead = []Object{list[n]}
	return list[:n], true, nil
}
