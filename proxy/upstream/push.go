package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/retry"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Upload is a blob to push.
type Upload struct {
	Ref  content.Ref // the repository that gets it
	Size int64
	Data io.ReaderAt   // nil: it can only be taken from another repository
	From []content.Ref // of which only the repositories count: those that may have it

	// Session is the address of an upload that another process began, and Began is called with that of this one. So a
	// large blob is continued after a crash. Both are optional.
	Session string
	Began   func(session string)

	refusals int   // how often the registry has refused to continue it
	chunk    int64 // the most that one request may send, after a larger one got 413; 0: no limit is known
}

// uploadPiece is how much is sent by one request to continue an upload that broke off. A blob is sent by one request
// otherwise: some registries take no parts, or only small ones. GitHub's takes 4 MiB.
const uploadPiece = 4 << 20

// minChunk is the smallest request with which a blob is tried after 413. nginx accepts 1 MiB by default.
const minChunk = 64 << 10

// PushBlob pushes a blob, or has the registry take it from another of its repositories. sent is the number of bytes that
// were sent. The Config needs Push. Errors match content.ErrCorrupt if the bytes do not match the digest, content.ErrNotFound
// only if there is no Data and the blob cannot be mounted, and otherwise as those of a Source.
func (r *Registries) PushBlob(ctx context.Context, u Upload) (sent int64, err error) {
	one, err := r.clientFor(u.Ref, content.Whole)
	if err != nil {
		return 0, err
	}
	e := one.last()
	from := r.mountable(e, u.From)
	err = pushing.Do(ctx, func() (int64, error) {
		for {
			n, err := one.pushBlob(waitingSince(ctx, time.Now()), e, &u, from)
			sent += n
			if faultOf(err).status != http.StatusRequestEntityTooLarge || !u.shrinkChunk() {
				return 0, err // the registry may have kept nothing of what was sent
			}
		}
	})
	if err != nil {
		return sent, fmt.Errorf("%s: %w", u.Ref, pushError(err))
	}
	return sent, nil
}

// shrinkChunk lowers the size of requests, because a proxy in front of the registry limits their bodies. It reports whether it could.
func (u *Upload) shrinkChunk() bool {
	refused := min(cmp.Or(u.chunk, u.Size), u.Size)
	u.chunk = uploadPiece
	for u.chunk >= refused && u.chunk > 0 {
		u.chunk /= 2
	}
	return u.chunk >= minChunk
}

// pushing has the tries of a push. They take about 20 seconds, in which a registry restarts.
var pushing = retry.Budget{Tries: 9, Final: func(err error) bool { return !repeatable(err) }}

// last returns the endpoint that is pushed to: mirrors come before the registry itself.
func (c *registryClient) last() *endpoint { return c.endpoints[len(c.endpoints)-1] }

// mountable returns the paths at e of the repositories that are there.
func (r *Registries) mountable(e *endpoint, refs []content.Ref) (paths []string) {
	for _, ref := range refs {
		if other := r.configured[ref.Registry]; other != nil && other.last().origin == e.origin {
			paths = append(paths, other.last().prefix+ref.Repo)
		}
	}
	return paths
}

// repeatable reports whether a push may succeed if it is repeated.
func repeatable(err error) bool {
	if _, isOurs := errors.AsType[*dataError](err); isOurs {
		return false
	}
	f := faultOf(err)
	return f.kind == content.ErrUnavailable && (f.status == 0 || f.status >= 500) || f.status == http.StatusRequestedRangeNotSatisfiable ||
		f.code == "BLOB_UPLOAD_UNKNOWN"
}

// pushError gives the registry's error the kind that it has in a push.
func pushError(err error) error {
	switch f := *faultOf(err); {
	case f.code == "DIGEST_INVALID":
		return fmt.Errorf("%w: %w", err, content.ErrCorrupt)
	case f.kind == content.ErrNotFound && f.status != 0: // the repository or the session is missing, not the blob
		f.kind = content.ErrUnavailable
		return &f
	}
	return err
}

// upload is a running upload.
type upload struct {
	at   *url.URL
	off  int64 // bytes that the registry has
	data io.ReaderAt
}

// pushBlob makes one attempt.
func (c *registryClient) pushBlob(ctx context.Context, e *endpoint, u *Upload, from []string) (sent int64, err error) {
	at, err := c.resumeUpload(ctx, e, u)
	if err != nil {
		return 0, err
	}
	if at == nil {
		if at, err = c.beginUpload(ctx, e, u, from); err != nil || at == nil {
			return 0, err
		}
	}
	if u.Data == nil {
		err = refused(content.ErrNotFound, "%s has it in none of the repositories that were said to have it", e.origin)
	} else {
		sent, err = c.finishUpload(ctx, e, u, at)
	}
	if u.Data == nil || errors.Is(err, content.ErrCorrupt) {
		_, _ = c.write(ctx, e, u.Ref.Repo, http.MethodDelete, &payload{to: at.at}) // if this fails, the session expires
	}
	return sent, err
}

// finishUpload sends what the registry lacks of a blob, and commits it.
func (c *registryClient) finishUpload(ctx context.Context, e *endpoint, u *Upload, at *upload) (sent int64, err error) {
	at.data = u.Data
	if !e.knows().tidepool { // tidepool verifies uploads itself, often on the same CPUs
		if at.data, err = newVerifiedBlob(ctx, u, at.off); err != nil {
			return 0, err
		}
	}
	if u.Size > uploadPiece {
		u.remember(at)
	}
	if at.off > 0 || u.chunk > 0 {
		if sent, err = c.continueUpload(ctx, e, u, at); err != nil {
			return sent, err
		}
	}
	q := at.at.Query()
	q.Set("digest", u.Ref.Digest.String())
	last := *at.at
	last.RawQuery = q.Encode()
	n := u.Size - at.off
	_, err = c.write(ctx, e, u.Ref.Repo, http.MethodPut, at.payload(&last, n, ""))
	if err != nil {
		u.forget(err)
		return sent, err
	}
	return sent + n, nil
}

// maxRefusals is how often a registry may refuse to continue an upload. After that the blob is sent as a whole again.
const maxRefusals = 2

// continueUpload sends the rest of an upload in chunks.
func (c *registryClient) continueUpload(ctx context.Context, e *endpoint, u *Upload, at *upload) (sent int64, err error) {
	for at.off < u.Size {
		n := min(cmp.Or(u.chunk, uploadPiece), u.Size-at.off)
		end := at.off + n
		r, err := c.write(ctx, e, u.Ref.Repo, http.MethodPatch, at.payload(at.at, n, fmt.Sprintf("%d-%d", at.off, end-1)))
		if doubtful(err) && !errors.Is(err, content.ErrLimited) && faultOf(err).status != http.StatusRequestEntityTooLarge {
			u.refusals++
			if faultOf(err).status != http.StatusRequestedRangeNotSatisfiable {
				u.refusals = maxRefusals
			} // else the part that broke off may still have been being stored when the registry was asked how much it has
			return sent, broken("%s does not resume an interrupted upload: %v", e.origin, err)
		}
		if err != nil {
			return sent, err
		}
		sent += n
		if err := at.advance(r, end); err != nil {
			return sent, err
		}
		if at.off != end {
			u.refusals = maxRefusals
			return sent, broken("%s has %d bytes of an upload after it got %d", e.origin, at.off, end)
		}
		u.remember(at)
	}
	return sent, nil
}

// payload returns the next n bytes as the body of a request.
func (at *upload) payload(to *url.URL, n int64, span string) *payload {
	off := at.off
	return &payload{to: to, mediaType: "application/octet-stream", span: span, size: n,
		read: func() io.Reader { return &dataReader{io.NewSectionReader(at.data, off, n)} }}
}

// dataError is an error of Upload.Data, not of the registry.
type dataError struct{ error }

func (e *dataError) Unwrap() error { return e.error }

type dataReader struct{ io.Reader }

func (r *dataReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		err = &dataError{err}
	}
	return n, err
}

// remember keeps the address of the upload, for the next attempt and the next process.
func (u *Upload) remember(at *upload) {
	u.Session = at.at.String()
	if u.Began != nil {
		u.Began(u.Session)
	}
}

// forget makes the next attempt begin a new upload if the registry refused the end of this one.
func (u *Upload) forget(err error) {
	if faultOf(err).status != 0 {
		u.Session = ""
	}
}

// write makes a request that changes something, and returns its answer without a body.
func (c *registryClient) write(ctx context.Context, e *endpoint, repo, method string, p *payload) (*response, error) {
	return c.writeTo(ctx, e, query{method: method, repo: repo, tail: "blobs/uploads/", blob: true, write: p})
}

func (c *registryClient) writeTo(ctx context.Context, e *endpoint, q query) (*response, error) {
	r, err := c.ask(ctx, e, q)
	if err != nil {
		return nil, err
	}
	r.drop()
	return r, nil
}

// beginUpload begins an upload. It returns nil if the registry took the blob from another of its repositories.
func (c *registryClient) beginUpload(ctx context.Context, e *endpoint, u *Upload, paths []string) (*upload, error) {
	for _, from := range paths {
		q := query{method: http.MethodPost, repo: u.Ref.Repo, tail: "blobs/uploads/", write: &payload{}, from: from,
			params: url.Values{"mount": {u.Ref.Digest.String()}, "from": {from}}.Encode()}
		r, err := c.writeTo(ctx, e, q)
		switch {
		case err == nil && r.StatusCode == http.StatusCreated:
			return nil, nil
		case err == nil: // it will not, and has begun an upload instead
			return newUpload(r)
		case u.Data != nil: // a mount only saves the upload
		case !doubtful(err) && !errors.Is(err, content.ErrDenied):
			return nil, err
		}
	}
	r, err := c.write(ctx, e, u.Ref.Repo, http.MethodPost, &payload{})
	if errors.Is(err, content.ErrNotFound) && !e.knows().tidepool {
		err = explain(err, "create the repository %s there first, or correct the registry's URL", e.prefix+u.Ref.Repo)
	}
	if err != nil {
		return nil, err
	}
	return newUpload(r)
}

// newUpload returns the upload that r has opened. It is empty whatever r's Range says: ECR states its chunk size there.
func newUpload(r *response) (*upload, error) {
	at := &upload{}
	err := at.advance(r, 0)
	at.off = 0
	return at, err
}

// resumeUpload finds out how much the registry has of an earlier upload. It returns nil if there is none.
func (c *registryClient) resumeUpload(ctx context.Context, e *endpoint, u *Upload) (*upload, error) {
	if u.Session == "" || u.refusals >= maxRefusals {
		return nil, nil
	}
	to, err := webURL(u.Session)
	if err != nil || originOf(to) != e.origin {
		return nil, nil
	}
	r, err := c.write(ctx, e, u.Ref.Repo, http.MethodGet, &payload{to: to})
	if err != nil && faultOf(err).status == 0 {
		return nil, err // the next attempt asks again
	}
	u.Session = ""
	if err != nil {
		return nil, nil // it is over, or unknown
	}
	at := &upload{at: to}
	if err := at.advance(r, 0); err != nil || at.off > u.Size || at.off == 0 { // some registries always say 0
		return nil, nil
	}
	return at, nil
}

// advance takes the address and the number of stored bytes from an answer. otherwise is that number if the answer does
// not say.
func (at *upload) advance(r *response, otherwise int64) error {
	if to := r.Header.Get("Location"); to != "" {
		next, err := r.Request.URL.Parse(to)
		if err != nil {
			return broken("%s began an upload at %q, which is not a URL", r.host, r.clean(to))
		}
		if next.Host == r.Request.URL.Host {
			next.Scheme = r.Request.URL.Scheme // a proxy before the registry has the TLS, and the registry does not know
		}
		at.at = next
	}
	if at.at == nil {
		return broken("%s began an upload without saying where", r.host)
	}
	at.off = otherwise
	first, last, ok := strings.Cut(strings.TrimPrefix(r.Header.Get("Range"), "bytes="), "-")
	if n, isNumber := number(last); ok && first == "0" && isNumber && n > 0 {
		at.off = n + 1
	}
	return nil
}
