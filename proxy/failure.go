package proxy

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// afterFailure handles a pull for which reply has returned err. It tries the remaining ways to serve the pull, and returns nil if one
// of them succeeds. Otherwise it returns the error that the client should see.
//
//go:noinline
func (h *Handler) afterFailure(ctx context.Context, resp *response, err error) error {
	err = h.pushes().afterFailedPull(ctx, resp, err)
	isMissing := errors.Is(err, content.ErrNotFound)
	switch {
	case isMissing && resp.parsed.refusal != nil: // a candidate that the client may not access could have the object
		return resp.parsed.refusal
	case content.IsUnreachable(err) && resp.isDockerSignatureLookup():
		return fmt.Errorf("%w: no referrers are cached, and the upstream is unavailable", content.ErrNotFound)
	case isMissing || !errors.Is(err, content.ErrLimited):
		return err
	}
	if again, err := h.waitForLimit(ctx, resp, err); !again {
		return err
	}
	return h.reply(ctx, resp)
}
