package proxy

import (
	"context"
	"errors"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// afterFailure handles a pull for which reply has returned err. It tries the remaining ways to serve the pull, and returns nil if one
// of them succeeds. Otherwise it returns the error that the client should see. Each step acts on the result of the one before it.
//
//go:noinline
func (h *Handler) afterFailure(ctx context.Context, resp *response, err error) error {
	if h.mayBeUploadedElsewhere(resp, err) {
		err = h.readAmongMembers(ctx, resp)
	}
	err = h.refuseIfNothingImported(resp, err)
	err = h.asMissingForPush(resp, err)
	err = h.awaitBucket(ctx, resp, err)

	isMissing := errors.Is(err, content.ErrNotFound)
	switch {
	case isMissing && resp.parsed.refusal != nil: // a candidate that the client may not access could have the object
		return resp.parsed.refusal
	case isMissing || !errors.Is(err, content.ErrLimited):
		return err
	}
	if again, err := h.waitForLimit(ctx, resp, err); !again {
		return err
	}
	return h.reply(ctx, resp)
}

// mayBeUploadedElsewhere reports whether another member may have a blob that the bucket lacks. A member keeps an uploaded blob on its
// own disk while it waits for the manifest.
func (h *Handler) mayBeUploadedElsewhere(resp *response, err error) bool {
	pull := &resp.parsed
	isMissingBlob := !pull.root && pull.ref.Kind == content.KindBlob && errors.Is(err, content.ErrNotFound)
	mayForward := h.hasMembers(resp) && pull.refusal == nil
	return isMissingBlob && mayForward && h.isShared(pull.ref.Registry)
}
