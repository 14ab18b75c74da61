package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"syscall"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

var (
	manifestInvalid = errorKind{400, "MANIFEST_INVALID", refused}
	manifestTooBig  = errorKind{413, "MANIFEST_INVALID", refused}
	blobUnknown     = errorKind{400, "MANIFEST_BLOB_UNKNOWN", refused}
	uploadUnknown   = errorKind{404, "BLOB_UPLOAD_UNKNOWN", refused}
	uploadInvalid   = errorKind{400, "BLOB_UPLOAD_INVALID", refused}
	// noRoom is 403 because after a 5xx or 413, Docker uploads the layer up to five more times and hides the reason.
	noRoom = errorKind{403, "DENIED", "tidepool; detail=disk"}
)

// pushError returns the response for an error of a PushStore.
func pushError(err error) error {
	var missing *cache.MissingError
	switch {
	case errors.As(err, &missing):
		r := refuse(blobUnknown, "%s", sentence(missing.Error(), ""))
		for _, d := range missing.Digests {
			r.details = append(r.details, map[string]string{"digest": d.String()})
		}
		return r
	case errors.As(err, new(*cache.InUseError)), errors.As(err, new(*cache.ImmutableError)), errors.As(err, new(*cache.UploadsError)):
		return refuse(denied, "%s", sentence(err.Error(), ""))
	case errors.Is(err, content.ErrCorrupt):
		return refuse(digestInvalid, "%s", sentence(err.Error(), "nothing was stored"))
	case errors.Is(err, content.ErrUnsupported):
		return refuse(manifestInvalid, "%s", sentence(err.Error(), ""))
	case errors.Is(err, content.ErrNoRoom):
		if cause, ok := errors.AsType[syscall.Errno](err); ok && cause != syscall.ENOSPC && cause != syscall.EDQUOT {
			return refuse(noRoom, "this registry cannot write to its disk (%v), so it accepts no pushes: its log has the path", cause)
		}
		const full = "the disk of this registry is full, so it accepts no pushes: "
		if budget, ok := errors.AsType[*cache.OverBudgetError](err); ok {
			message := full + budget.Remedy
			if budget.IsCeiling {
				message = "pushed images have reached this registry's limit (push.disk), so it accepts no new ones: " + budget.Remedy
			}
			return &httpError{errorKind: noRoom, message: message, cause: budget}
		}
		return refuse(noRoom, full+"free space on the data volume or enlarge it")
	}
	return err
}

// clientError adapts the error of a push to its client, so that the client retries if that can help, and otherwise shows the reason.
func (p *pushHandler) clientError(resp *response, err error) error {
	known, isKnown := errors.AsType[*httpError](err)
	switch {
	case errors.As(err, new(*memberError)): // that member has adapted it
		return err
	case isStoreInDoubt(err):
		return errStoreInDoubt(err)
	case !isKnown:
		return askToRetry(resp.r, err)
	case known.errorKind == uploadUnknown, known.errorKind == blobUnknown:
		return p.withAdvice(resp.r, *known)
	case known.errorKind == noRoom && p.Members != nil:
		self := p.Members.Self()
		if _, hasMoved := p.forwarder.remoteOwner(resp.parsed.ref); !hasMoved || resp.r.Method == http.MethodHead {
			return &httpError{errorKind: noRoom, message: "at the member " + self + ": " + known.message, cause: known.cause}
		}
		err = fmt.Errorf("the disk of the member %s is full, and another member is taking over: %w", self, content.ErrUnavailable)
		return askToRetry(resp.r, err)
	}
	return err
}

// askToRetry gives a change that has failed temporarily the status after which its client tries again.
func askToRetry(r *http.Request, err error) error {
	if !errors.Is(err, content.ErrUnavailable) || isRead(r) {
		return err
	}
	later := errorKind{clientKindOf(r.UserAgent()).laterPush(), "UNAVAILABLE", "tidepool; detail=unavailable"}
	if errors.Is(err, content.ErrMembersMissing) {
		later.cached = membersMissing
	}
	return refuse(later, "%s", sentence(err.Error(), "try again in a moment")).with("Retry-After", "5")
}

// withAdvice completes the error for an upload or a layer that this server does not know.
func (p *pushHandler) withAdvice(r *http.Request, unknown httpError) error {
	if p.Shared && p.Members == nil {
		unknown.message += "; servers behind one name must be a cluster, even if they share a bucket"
	}
	if unknown.errorKind == uploadUnknown && usesCraneLibrary(r) {
		unknown.code = uploadInvalid.code // the only code after which it uploads the layer again (pkg/v1/remote/transport/error.go)
	}
	return &unknown
}

// usesCraneLibrary reports whether a client is built with go-containerregistry, as crane, cosign and kaniko are.
func usesCraneLibrary(r *http.Request) bool {
	return clientKindOf(r.UserAgent()).library == goContainerRegistryLibrary
}

// isStoreInDoubt reports whether an error means that the store may have pushed content that it cannot see.
func isStoreInDoubt(err error) bool { return errors.As(err, new(*cache.DoubtError)) }

// errStoreInDoubt returns the response for an error that isStoreInDoubt recognizes. Nothing was changed.
func errStoreInDoubt(err error) error {
	return refuse(errorKind{503, "UNAVAILABLE", "tidepool; detail=store"}, "%s", sentence(err.Error(), "")).with("Retry-After", "30")
}
