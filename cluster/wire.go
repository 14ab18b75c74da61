package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// The protocol between members is HTTP/1.1 over TLS 1.3. It has the two requests of a content.Source.
//
//	GET /v1/resolve?registry=…&repo=…&kind=…&tag=…|digest=…[&known=…][&asking=1]
//	GET /v1/open?…[&off=…][&n=…][&held=1[&vouched=1]][&shared=1][&page=…[&after=…]]
//
// The response is 200 with the description in headers, and with the body from Tidepool-Off on. Otherwise, it is an
// error document. A 103 before it says that the member has to ask the registry, which may take long.
const (
	resolvePath = "/v1/resolve"
	openPath    = "/v1/open"

	headType    = "Tidepool-Type"
	headDigest  = "Tidepool-Digest"
	headSize    = "Tidepool-Size"
	headOff     = "Tidepool-Off"
	headAsOf    = "Tidepool-As-Of" // nanoseconds since 1970
	headStale   = "Tidepool-Stale"
	headReason  = "Tidepool-Reason"  // a content.Reason in JSON
	headFetched = "Tidepool-Fetched" // the registry had to be asked
	headDelta   = "Tidepool-Delta"   // it sent a delta
	headWork    = "Tidepool-Work"    // also in requests: recent requests served by the sender
	headShared  = "Tidepool-Shared"  // the body is a receiverPlan: the blob comes from members that are receiving it too
	headKeep    = "Tidepool-Keep"    // the other member should keep a copy, because the owner is overloaded

	// maxQuerySize is the maximum length of a query: a repository, a tag and two sha512 digests.
	maxQuerySize = 2 << 10
	// maxErrorSize is the maximum size of an error document. Messages of upstream registries are cut much shorter.
	maxErrorSize = 16 << 10
	// maxReasonDetail is how much of an operator's text a header has.
	maxReasonDetail = 512
)

// peerRequest is a request to another member.
type peerRequest struct {
	ref            content.Ref
	want           content.Want
	urgency        content.Urgency
	corruptRetries int
	resolve        bool
	includeCorrupt bool // also ask members that sent corrupt bytes for it; not sent
	revalidate     bool // revalidate a tag even if it is fresh
	authorized     bool // the sender gets the registry's permission before it sends content to the client
	shared         bool // the sender can get the blob from other members that receive it at the same time
}

func (q peerRequest) path() string {
	path, v := openPath, url.Values{"registry": {q.ref.Registry}, "repo": {q.ref.Repo}, "kind": {q.ref.Kind.String()}}
	if q.resolve {
		path = resolvePath
	}
	set := func(key, value string, is bool) {
		if is {
			v.Set(key, value)
		}
	}
	set("tag", q.ref.Tag, q.ref.Tag != "")
	set("digest", q.ref.Digest.String(), !q.ref.Digest.IsZero())
	set("known", q.want.Known.String(), !q.want.Known.IsZero())
	set("off", strconv.FormatInt(q.want.Off, 10), q.want.Off > 0)
	set("n", strconv.FormatInt(q.want.N, 10), q.want.N >= 0)
	set("page", strconv.Itoa(q.want.Page), q.want.Page > 0)
	set("after", q.want.After, q.want.After != "")
	set("held", "1", q.want.HeldOnly)
	set("vouched", "1", q.authorized)
	set("shared", "1", q.shared)
	set("asking", "1", q.revalidate)
	set("urgency", strconv.Itoa(int(q.urgency)), q.urgency > 0)
	set("doubts", strconv.Itoa(q.corruptRetries), q.corruptRetries > 0)
	return path + "?" + v.Encode()
}

// pull reports whether this is a client's request for a whole blob from its owner. Only these count for hot copies.
func (q peerRequest) pull() bool {
	return q.ref.Kind == content.KindBlob && !q.resolve && !q.want.HeldOnly && q.want.Off == 0 && q.corruptRetries == 0
}

var errInvalidRequest = errors.New("not a request of a member")

// parseRequest parses a member's request. It checks everything, although the sender has a valid certificate.
func parseRequest(r *http.Request) (q peerRequest, err error) {
	if r.Method != http.MethodGet || len(r.URL.RawQuery) > maxQuerySize {
		return q, errInvalidRequest
	}
	switch r.URL.Path {
	case resolvePath:
		q.resolve = true
	case openPath:
	default:
		return q, errInvalidRequest
	}
	v, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return q, errInvalidRequest
	}
	q.ref = content.Ref{Registry: v.Get("registry"), Repo: v.Get("repo"), Tag: v.Get("tag")}
	if q.ref.Kind, err = content.ParseKind(v.Get("kind")); err != nil {
		return q, err
	}
	q.want, q.want.HeldOnly = content.Whole, v.Get("held") == "1"
	if q.authorized = v.Get("vouched") == "1"; q.authorized && (!q.want.HeldOnly || q.resolve) {
		return q, errInvalidRequest
	}
	if q.ref.Digest, err = digest(v.Get("digest")); err != nil {
		return q, err
	}
	if q.want.Known, err = digest(v.Get("known")); err != nil {
		return q, err
	}
	for key, to := range map[string]*int64{"off": &q.want.Off, "n": &q.want.N} {
		if s := v.Get(key); s != "" {
			if *to, err = strconv.ParseInt(s, 10, 64); err != nil || *to < 0 {
				return q, errInvalidRequest
			}
		}
	}
	page, _ := strconv.ParseUint(v.Get("page"), 10, 31)
	q.want.Page, q.want.After = int(page), v.Get("after")
	if q.want.After != "" && !content.ValidTag(q.want.After) {
		return q, errInvalidRequest
	}
	q.revalidate, q.shared = v.Get("asking") == "1", v.Get("shared") == "1"
	u, _ := strconv.ParseUint(v.Get("urgency"), 10, 8)
	q.urgency = min(content.Urgency(u), content.Repair)
	doubts, _ := strconv.ParseUint(v.Get("doubts"), 10, 8)
	q.corruptRetries = int(doubts)
	return q, q.ref.Check()
}

// digest parses an optional digest.
func digest(s string) (content.Digest, error) {
	if s == "" {
		return content.Digest{}, nil
	}
	return content.ParseDigest(s)
}

// writeHeader writes the description of an object to headers.
func writeHeader(h http.Header, a content.Answer) {
	h.Set("Content-Type", "application/octet-stream")
	h.Set(headSize, strconv.FormatInt(a.Size, 10))
	if a.MediaType != "" {
		h.Set(headType, a.MediaType)
	}
	if !a.Digest.IsZero() {
		h.Set(headDigest, a.Digest.String())
	}
	if a.Off > 0 {
		h.Set(headOff, strconv.FormatInt(a.Off, 10))
	}
	if !a.AsOf.IsZero() {
		h.Set(headAsOf, strconv.FormatInt(a.AsOf.UnixNano(), 10))
	}
	if a.Stale {
		h.Set(headStale, "1")
	}
	if a.Reason != nil {
		reason := *a.Reason
		reason.Detail = content.OneLine(reason.Detail[:min(len(reason.Detail), maxReasonDetail)])
		text, _ := json.Marshal(reason) // without it, the client only gets no warning
		h.Set(headReason, string(text))
	}
	if a.Fetched {
		h.Set(headFetched, "1")
	}
	if a.Delta {
		h.Set(headDelta, "1")
	}
}

// parseHeader parses the headers that writeHeader writes.
func parseHeader(h http.Header) (a content.Answer, err error) {
	a.MediaType, a.Stale, a.Fetched = h.Get(headType), h.Get(headStale) == "1", h.Get(headFetched) == "1"
	a.Delta = h.Get(headDelta) == "1"
	if s := h.Get(headReason); s != "" && json.Unmarshal([]byte(s), &a.Reason) != nil {
		a.Reason = nil // the content can be served without it
	}
	if a.Digest, err = digest(h.Get(headDigest)); err != nil {
		return a, err
	}
	if a.Size, err = strconv.ParseInt(h.Get(headSize), 10, 64); err != nil || a.Size < -1 {
		return a, fmt.Errorf("%.40q is not a size", h.Get(headSize))
	}
	if s := h.Get(headOff); s != "" {
		if a.Off, err = strconv.ParseInt(s, 10, 64); err != nil || a.Off < 0 {
			return a, fmt.Errorf("%.40q is not an offset", s)
		}
	}
	if s := h.Get(headAsOf); s != "" {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			return a, fmt.Errorf("%.40q is not a time", s)
		}
		a.AsOf = time.Unix(0, n)
	}
	return a, nil
}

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
	Refusing bool      `json:"refusing,omitempty"` // see content.ErrRefusing; earlier versions would reject a new Kind
}

func failureOf(err error) failure {
	f := failure{Kind: "unavailable", Message: err.Error(), Refusing: errors.Is(err, content.ErrRefusing)}
	for _, k := range kinds {
		if errors.Is(err, k.err) {
			f.Kind = k.name
			break
		}
	}
	var limit *content.LimitedError
	var outage *content.OutageError
	switch {
	case errors.As(err, &limit):
		f.Registry, f.Of, f.Whose, f.Until, f.Detail = limit.Registry, limit.Of, limit.Whose, limit.Until, limit.Detail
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

// errNotUnderstood means that a member of an earlier version does not know a request.
var errNotUnderstood = errors.New("it does not know this request")

// readFailure parses an error document. If it is not valid, it returns an errMember.
func readFailure(b []byte) error {
	var f failure
	if err := json.Unmarshal(b, &f); err != nil {
		return fmt.Errorf("%w: an error response without an error", errMember)
	}
	switch {
	case f.Kind == "limited":
		return &content.LimitedError{
			Registry: content.OneLine(f.Registry), Of: content.OneLine(f.Of), Whose: content.OneLine(f.Whose),
			Until: f.Until, Detail: content.OneLine(f.Detail),
		}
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
	return fmt.Errorf("%w: an error of an unknown kind", errMember)
}
