package transport

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

var (
	// ErrMember means that a member cannot be reached, does not respond, or sends an invalid response. Another member is then asked.
	ErrMember = errors.New("the member is not responding")
	// ErrTimeout means that a member did not respond in time.
	ErrTimeout = errors.New("no response in time")
	// ErrNotSent is a part of the error of a request that has not left this member.
	ErrNotSent = errors.New("no connection")
	// ErrNotUnderstood means that a member does not know a request, as happens during a rolling upgrade.
	ErrNotUnderstood = errors.New("it does not support this request")
	// ErrInvalidRequest means that a request is malformed.
	ErrInvalidRequest = errors.New("not a request of a member")
)

// kinds are the errors in the protocol. The more specific ones come first.
var kinds = []struct {
	name string
	err  error
}{
	{"offline", content.ErrOffline}, {"looped", content.ErrLooped}, {"limited", content.ErrLimited}, {"not_found", content.ErrNotFound},
	{"denied", content.ErrDenied}, {"corrupt", content.ErrCorrupt}, {"unsupported", content.ErrUnsupported}, {"unchanged", content.ErrUnchanged},
	{"not_held", content.ErrNotHeld}, {"closed", content.ErrClosed}, {"no_room", content.ErrNoRoom}, {"unavailable", content.ErrUnavailable},
}

// failure is an error document.
type failure struct {
	Kind     string    `json:"kind"`
	Message  string    `json:"message"`
	Registry string    `json:"registry,omitempty"`
	Of       string    `json:"of,omitempty"`
	Whose    string    `json:"whose,omitempty"`
	Until    time.Time `json:"until,omitzero"`
	Detail   string    `json:"detail,omitempty"`
	Personal bool      `json:"personal,omitempty"`
	Refusing bool      `json:"refusing,omitempty"` // see content.ErrRefusing; not a Kind, because members reject kinds that they do not know
	Withheld bool      `json:"withheld,omitempty"` // see content.ErrWithheld
	Ceiling  string    `json:"ceiling,omitempty"`  // with no_room: it is for push.disk, and this is the remedy
}

// IsAtCeiling reports whether a member has rejected a push because of its ceiling for pushed content.
func IsAtCeiling(err error) bool {
	over, ok := errors.AsType[*cache.OverBudgetError](err)
	return ok && over.IsCeiling
}

func failureOf(err error) failure {
	f := failure{Kind: "unavailable", Message: err.Error(), Refusing: errors.Is(err, content.ErrRefusing)}
	f.Withheld = errors.Is(err, content.ErrWithheld)
	for _, k := range kinds {
		if errors.Is(err, k.err) {
			f.Kind = k.name
			break
		}
	}
	if over, ok := errors.AsType[*cache.OverBudgetError](err); ok && over.IsCeiling {
		f.Ceiling = over.Remedy
	}
	var limit *content.LimitedError
	var outage *content.OutageError
	switch {
	case errors.As(err, &limit):
		f.Registry, f.Of, f.Whose, f.Until, f.Detail = limit.Registry, limit.Of, limit.Whose, limit.Until, limit.Detail
		f.Personal = limit.Personal
	case errors.As(err, &outage):
		f.Registry, f.Until, f.Detail = outage.Registry, outage.Until, outage.Why
	}
	return f
}

// remoteError is an error that another member reported.
type remoteError struct {
	message string
	kind    error
}

func (t *remoteError) Error() string { return t.message }
func (t *remoteError) Unwrap() error { return t.kind }

// ReadFailure parses an error document. If it is not valid, it returns an ErrMember.
func ReadFailure(b []byte) error {
	var f failure
	if err := json.Unmarshal(b, &f); err != nil {
		return fmt.Errorf("%w: an error response without an error", ErrMember)
	}
	switch {
	case f.Kind == "limited":
		return &content.LimitedError{
			Registry: content.OneLine(f.Registry), Of: content.OneLine(f.Of), Whose: content.OneLine(f.Whose),
			Until: f.Until, Detail: content.OneLine(f.Detail), Personal: f.Personal,
		}
	case f.Ceiling != "":
		return &cache.OverBudgetError{Remedy: content.OneLine(f.Ceiling), IsCeiling: true}
	case f.Withheld:
		return &remoteError{content.OneLine(f.Message), content.ErrWithheld}
	case f.Refusing:
		return &remoteError{content.OneLine(f.Message), content.ErrRefusing}
	case f.Kind == "unavailable" && !f.Until.IsZero():
		return &content.OutageError{Registry: content.OneLine(f.Registry), Until: f.Until, Why: content.OneLine(f.Detail)}
	}
	for _, k := range kinds {
		if k.name == f.Kind {
			return &remoteError{content.OneLine(f.Message), k.err}
		}
	}
	return fmt.Errorf("%w: an error of an unknown kind", ErrMember)
}

// WriteFailure responds with an error document.
func WriteFailure(w http.ResponseWriter, err error) {
	b, e := json.Marshal(failureOf(err))
	if e != nil {
		panic(http.ErrAbortHandler)
	}
	if w.Header().Get(SizeHeader) == "" {
		w.Header().Set(SizeHeader, "-1")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(statusOf(err))
	_, _ = w.Write(b) // an error means that the other member has left
}

// statusOf returns the HTTP status for an error. Members ignore it and read the body; it helps when the traffic is
// inspected.
func statusOf(err error) int {
	switch {
	case errors.Is(err, content.ErrUnchanged):
		return http.StatusPreconditionFailed
	case errors.Is(err, content.ErrNotFound), errors.Is(err, content.ErrNotHeld):
		return http.StatusNotFound
	case errors.Is(err, content.ErrDenied):
		return http.StatusForbidden
	case errors.Is(err, content.ErrLimited):
		return http.StatusTooManyRequests
	}
	return http.StatusServiceUnavailable
}
