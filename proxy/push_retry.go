package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/retry"
)

// This file has what lets a push go on after a failure, or says why it cannot.

// usesCraneLibrary reports whether a client is built with go-containerregistry, as crane, cosign and kaniko are.
func usesCraneLibrary(r *http.Request) bool {
	return clientKindOf(r.UserAgent()).library == goContainerRegistryLibrary
}

// withAdvice completes the refusal of a push whose upload or layer this server does not know.
func (h *Handler) withAdvice(a *response, err error) error {
	known, ok := errors.AsType[*httpError](err)
	if !ok || known.errorKind != uploadUnknown && known.errorKind != blobUnknown {
		return err
	}
	r := *known
	if h.Pushes.Shared && h.Pushes.Members == nil {
		r.message += "; servers behind one name must be a cluster, even if they share a bucket"
	}
	if r.errorKind == uploadUnknown && usesCraneLibrary(a.r) {
		r.code = uploadInvalid.code // only after this one it sends the layer again (pkg/v1/remote/transport/error.go)
	}
	return &r
}

// bucketWait is how long the first request of a push waits for the bucket.
const bucketWait = 10 * time.Second

var bucketPauses = retry.Backoff{First: time.Second, Longest: time.Second}

// awaitBucket answers again while the bucket is away. err is the last result. crane begins a push with HEAD for the manifest, and gives up
// after three errors in four seconds. To say that the image is missing would be wrong for those who only look.
func (h *Handler) awaitBucket(ctx context.Context, a *response, err error) error {
	if !errors.Is(err, content.ErrUnavailable) || a.r.Method != http.MethodHead || a.parsed.ref.Kind != content.KindManifest ||
		!h.isShared(a.parsed.ref.Registry) || !usesCraneLibrary(a.r) {
		return err
	}
	if _, may := h.mayPush(a, a.parsed.ref); !may {
		return err
	}
	for n := range bucketPauses.TriesFor(ctx, bucketWait-time.Since(a.began)) {
		if n > 0 {
			err = h.reply(ctx, a)
		}
		if !errors.Is(err, content.ErrUnavailable) || errors.Is(err, content.ErrNotFound) || a.headerSent {
			break
		}
	}
	return err
}
