package content

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The kinds of errors. Other packages wrap them with the operation, its subject and the cause. The client listener maps
// the kind to an HTTP status.
var (
	ErrNotFound    = errors.New("not found")             // the upstream registry does not have it
	ErrDenied      = errors.New("denied")                // permanently refused for this caller or this repository
	ErrUnavailable = errors.New("unavailable")           // no usable response: down, broken or too slow
	ErrLimited     = errors.New("rate limited")          // too many requests; see LimitedError
	ErrCorrupt     = errors.New("corrupt")               // the bytes do not match the digest
	ErrUnsupported = errors.New("unsupported")           // not accepted: schema 1, too large, not a manifest
	ErrUnchanged   = errors.New("unchanged")             // the digest is still that in Want.Known
	ErrNotHeld     = errors.New("not held")              // Want.HeldOnly is set, and the content is not stored here
	ErrNoRoom      = errors.New("no space left on disk") // the download cannot be stored; never sent to a client
	ErrClosed      = errors.New("shutting down")

	// ErrChanged means that a tag was not moved, because it does not stand for what it was to be moved from.
	ErrChanged = errors.New("changed meanwhile")

	// ErrRecalled means that an operator has recalled the content; see RecalledError.
	ErrRecalled = errors.New("recalled")

	// ErrNew means that a rule does not admit the content yet; see NewError.
	ErrNew = errors.New("new here")

	// ErrUnsigned means that the content has no signature that a rule asks for; see UnsignedError.
	ErrUnsigned = errors.New("not signed")

	// ErrWithheld means that the upstream denies one object, but not the rest of its repository. It is also an ErrDenied.
	ErrWithheld = fmt.Errorf("%w", ErrDenied)

	// ErrLooped means that the requests to the upstream registry come back to this proxy. It is also an ErrUnavailable,
	// but no sign of an outage.
	ErrLooped = fmt.Errorf("%w (request loop)", ErrUnavailable)

	// ErrBarred means that the configuration does not allow the address of the upstream registry. It is also an
	// ErrUnavailable. A retry does not help.
	ErrBarred = fmt.Errorf("%w (not allowed by the configuration)", ErrUnavailable)

	// ErrMembersMissing means that members of the cluster do not answer that may know more of pushed content. Nothing was changed. It is
	// also an ErrUnavailable.
	ErrMembersMissing = fmt.Errorf("%w", ErrUnavailable)

	// ErrRefusing means that the upstream registry refuses everything, or rejects tidepool's credentials. It is also an ErrUnavailable,
	// but it may be a withdrawal of access, so stored content is served only for a limited time.
	ErrRefusing = fmt.Errorf("%w (the upstream is denying requests)", ErrUnavailable)

	// ErrTimedOut means that the upstream registry was given all the time that the configuration allows. It is also an ErrUnavailable, and
	// is not retried, since that would multiply the wait.
	ErrTimedOut = fmt.Errorf("%w (timed out)", ErrUnavailable)

	// ErrOffline means that upstream requests are turned off, by the configuration or by an operator. It is also an
	// ErrUnavailable.
	ErrOffline = fmt.Errorf("%w (offline mode)", ErrUnavailable)
)

// LimitedError says which rate limit was reached and until when.
type LimitedError struct {
	Registry string
	Of       string    // what the limit counts, one of the constants below; empty if not known
	Whose    string    // the address or account that the limit counts, if the upstream registry says it
	Until    time.Time // when to try again; zero if not known
	Detail   string    // the message of the upstream registry, cleaned and shortened
	Personal bool      // only the share of the client in Whose is used up; other clients may be served
	Deferred bool      // the request was optional, and has left the rest of the limit to others: see Request.Optional
}

// What a rate limit may count.
const (
	LimitOnPulls    = "pulls"    // GET requests for manifests
	LimitOnRequests = "requests" // requests of any kind

	LimitOnAnonymous = "anonymous requests" // see NotProvenPublic
)

func (e *LimitedError) Error() string {
	if e.Of == LimitOnAnonymous {
		return e.Registry + " does not serve it without credentials: " + e.Detail
	}
	s := e.Registry + " limits"
	switch {
	case e.Of != "" && e.Whose != "":
		s += " " + e.Of + " of " + e.Whose
	case e.Of != "" || e.Whose != "":
		s += " " + e.Of + e.Whose
	}
	if !e.Until.IsZero() {
		s += " until " + e.Until.UTC().Format(time.RFC3339)
	}
	if e.Detail != "" {
		s += ": " + e.Detail
	}
	return s
}

// Is makes a LimitedError match ErrLimited.
func (e *LimitedError) Is(target error) bool { return target == ErrLimited }

// RecalledError says why an operator has recalled the content, because it is known to be harmful.
type RecalledError struct{ Reason string }

func (e *RecalledError) Error() string { return ErrRecalled.Error() + ": " + e.Reason }

// Is makes a RecalledError match ErrRecalled.
func (e *RecalledError) Is(target error) bool { return target == ErrRecalled }

// NewError says that clients do not get the content, because it is not known for long enough.
type NewError struct{ From time.Time } // when they get it; zero: when an operator has admitted it

func (e *NewError) Error() string {
	if e.From.IsZero() {
		return "not approved here: an operator can approve it with tidepool admit"
	}
	return ErrNew.Error() + ", served from " + e.From.UTC().Format("2006-01-02 15:04 UTC")
}

// Is makes a NewError match ErrNew.
func (e *NewError) Is(target error) bool { return target == ErrNew }

// UnsignedError says whose signature the content lacks.
type UnsignedError struct{ By string }

func (e *UnsignedError) Error() string { return ErrUnsigned.Error() + " by " + e.By }

// Is makes an UnsignedError match ErrUnsigned.
func (e *UnsignedError) Is(target error) bool { return target == ErrUnsigned }

// OutageError says that no request was made to a registry, because recent ones failed. Until is when requests start
// again.
type OutageError struct {
	Registry string
	Until    time.Time
	Why      string // the last failure
}

func (e *OutageError) Error() string {
	return e.Registry + " will not be retried before " + e.Until.UTC().Format(time.RFC3339) + ": " + e.Why
}

// Is makes an OutageError match ErrUnavailable.
func (e *OutageError) Is(target error) bool { return target == ErrUnavailable }

// IsFinal reports whether err is a definite answer. An immediate retry would have the same result.
func IsFinal(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrDenied) || errors.Is(err, ErrLimited) ||
		errors.Is(err, ErrUnsupported) || errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotHeld) ||
		errors.Is(err, ErrLooped) || errors.Is(err, ErrOffline) || errors.Is(err, ErrBarred) || errors.Is(err, ErrMembersMissing) ||
		errors.Is(err, ErrRecalled) || errors.Is(err, ErrNew) || errors.Is(err, ErrUnsigned) || errors.Is(err, ErrTimedOut)
}

// IsPersonal reports whether err may apply only to this caller. Other callers may get another answer.
func IsPersonal(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrDenied) || errors.Is(err, ErrLimited)
}

// IsAbsent reports whether err means that the registry does not have something, as far as the client may know. Docker Hub and others
// refuse requests for repositories that do not exist.
func IsAbsent(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrDenied) }

// IsUnreachable reports whether err means that the registry gave no answer.
func IsUnreachable(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrLimited) || errors.Is(err, context.DeadlineExceeded)
}

// Corrupt returns an ErrCorrupt for ref.
func Corrupt(ref Ref, format string, args ...any) error {
	return fmt.Errorf("%s: %s: %w", ref, fmt.Sprintf(format, args...), ErrCorrupt)
}

// IsDeferred reports whether an optional request was not sent in order to save a request rate limit. That is no sign of an outage.
func IsDeferred(err error) bool {
	limit, ok := errors.AsType[*LimitedError](err)
	return ok && limit.Deferred
}
