package proxy

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/waiting"
)

// retryPrompt is when a client with a header timeout is told to repeat its request. That timeout is 30 seconds.
const retryPrompt = 25 * time.Second

var stillWaiting = errorKind{http.StatusRequestTimeout, "UNAVAILABLE", "tidepool; fwd=uri-miss; detail=pending"}

// servePull responds to a parsed and authorized pull, in the passes that package waiting describes.
func (h *Handler) servePull(ctx context.Context, resp *response) error {
	scope := &resp.lasting.scope
	var until time.Time
	if hasHeaderTimeout(field(resp.r, "User-Agent")) {
		until = resp.began.Add(retryPrompt)
	}
	scope.Until = until
	err := scope.Answer(ctx, func(ctx context.Context) error {
		err := h.tryPull(ctx, resp)
		if resp.headerSent || resp.needsChallenge(err) {
			waiting.Commit(ctx)
		}
		return err
	})
	if scope.HasExpired(err) {
		return errStillWaiting(resp.parsed.ref)
	}
	return err
}

func errStillWaiting(ref content.Ref) error {
	return refuse(stillWaiting, "%s: %s has not responded yet; the request to it continues, so try again", ref, ref.Registry)
}

// needsChallenge reports whether err becomes the 401 after which a client sends credentials that an outage would honor. Only the manifest,
// with which a pull begins, is worth that. A client that is still anonymous at a blob has no credentials, and is better off waiting.
func (a *response) needsChallenge(err error) bool {
	return a.challengeIfDown && a.parsed.ref.Kind == content.KindManifest && content.IsUnreachable(err)
}

// hasHeaderTimeout reports whether a client pulls with containerd 2.3 or later, as Docker does with the containerd image store. It fails
// after 30 seconds without a response header, but repeats a request immediately after a 408, for five attempts in all (containerd,
// core/remotes/docker: DefaultHTTPTransport in registry.go, and retryRequest in resolver.go).
func hasHeaderTimeout(userAgent string) bool {
	version, ok := strings.CutPrefix(userAgent, "containerd/")
	if !ok {
		_, version, _ = strings.Cut(userAgent, " containerd-client/")
	}
	major, rest := cutNumber(strings.TrimPrefix(version, "v"))
	rest, isVersion := strings.CutPrefix(rest, ".") // a development build may have a commit instead
	minor, _ := cutNumber(rest)
	return isVersion && (major > 2 || major == 2 && minor >= 3)
}

// cutNumber returns the decimal number at the start of text, or 0, and the rest. Unlike strconv, it never allocates an error.
func cutNumber(text string) (n int, rest string) {
	rest = strings.TrimLeft(text, "0123456789")
	for _, digit := range text[:len(text)-len(rest)] {
		n = 10*n + int(digit-'0')
	}
	return n, rest
}
