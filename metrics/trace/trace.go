// Package trace records how long requests take, as spans for OpenTelemetry. Requests to upstreams and members carry the
// context of their trace (W3C Trace Context), so that all spans of a pull are found together.
package trace

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"math"
	mathrand "math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Kind says which side of a request a span is about. The values are those of OpenTelemetry.
type Kind int

// The kinds of spans.
const (
	Server Kind = 2
	Client Kind = 3
)

// Span is the time of one request. A nil Span records nothing.
type Span struct {
	Name string

	recorder   *Recorder
	kind       Kind
	trace      string // 32 hexadecimal digits
	id, parent string // 16; parent may be empty
	began      time.Time
	took       time.Duration
	attributes map[string]any
	failure    string
}

type key struct{}

// header is where a trace's context stands in requests.
const header = "Traceparent"

// Start begins the span of a request that came in, as a part of the trace that its sender names. The returned context is for all
// that is done for the request. The span is nil if the request is not to be recorded.
func (r *Recorder) Start(req *http.Request, name string) (context.Context, *Span) {
	ctx := req.Context()
	if r == nil {
		return ctx, nil
	}
	s := &Span{Name: name, recorder: r, kind: Server, began: time.Now(), id: random(8)}
	trace, parent, sampled, ok := parse(req.Header.Get(header))
	switch {
	case ok && !sampled, !ok && mathrand.Float64() >= r.Share:
		return ctx, nil
	case ok:
		s.trace, s.parent = trace, parent
	default:
		s.trace = random(16)
	}
	return context.WithValue(ctx, key{}, s), s
}

// Of returns the span of the request that ctx is for; nil: it is not recorded.
func Of(ctx context.Context) *Span {
	s, _ := ctx.Value(key{}).(*Span)
	return s
}

// RoundTrip sends a request by do, and records it as a part of the trace that the request's context belongs to. A challenge to a
// request without credentials is no error.
func RoundTrip(req *http.Request, name string, do func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	return RoundTripExpecting(req, name, do)
}

// RoundTripExpecting is RoundTrip for a protocol in which some error statuses are routine responses.
func RoundTripExpecting(req *http.Request, name string, do func(*http.Request) (*http.Response, error), routine ...int) (*http.Response, error) {
	parent := Of(req.Context())
	if parent == nil {
		return do(req)
	}
	s := &Span{Name: name, recorder: parent.recorder, kind: Client, trace: parent.trace, parent: parent.id, id: random(8), began: time.Now()}
	req.Header.Set(header, "00-"+s.trace+"-"+s.id+"-01")
	s.Set("http.request.method", req.Method)
	s.Set("server.address", req.URL.Hostname())
	s.Set("url.path", req.URL.Path)
	res, err := do(req)
	status := 0
	if err == nil {
		status = res.StatusCode
	}
	isChallenge := status == http.StatusUnauthorized && req.Header.Get("Authorization") == ""
	if isChallenge || slices.Contains(routine, status) {
		s.Set("http.response.status_code", status)
		s.End(nil)
	} else {
		s.EndHTTP(status, err)
	}
	return res, err
}

// Set adds an attribute: a text or an integer. Zero values are left out.
func (s *Span) Set(name string, value any) {
	if s == nil || value == "" || value == 0 || value == int64(0) {
		return
	}
	if s.attributes == nil {
		s.attributes = map[string]any{}
	}
	s.attributes[name] = value
}

// End records the span. err is why the request failed.
func (s *Span) End(err error) {
	if s == nil {
		return
	}
	s.took = time.Since(s.began)
	if err != nil {
		s.failure = err.Error()
	}
	s.recorder.add(s)
}

// EndHTTP records the span of an HTTP request, by OpenTelemetry's conventions: a 5xx is an error, and a 4xx only to who sent the request.
// status is 0 if there was no answer. err is why the request failed.
func (s *Span) EndHTTP(status int, err error) {
	if s == nil {
		return
	}
	s.Set("http.response.status_code", status)
	if err != nil {
		s.Set("tidepool.reason", err.Error())
	}
	switch {
	case status >= http.StatusInternalServerError, status >= http.StatusBadRequest && s.kind == Client:
		s.Set("error.type", strconv.Itoa(status))
		err = cmp.Or(err, errors.New(strconv.Itoa(status)+" "+http.StatusText(status)))
	case status >= http.StatusBadRequest:
		err = nil
	case err != nil:
		s.Set("error.type", "_OTHER")
	}
	s.End(err)
}

func random(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // it never fails
	return hex.EncodeToString(b)
}

// parse reads a traceparent header. Later versions begin as version 00 does.
func parse(text string) (trace, parent string, sampled, ok bool) {
	parts := strings.Split(text, "-")
	if len(parts) < 4 || len(parts[0]) != 2 || len(parts[1]) != 32 || len(parts[2]) != 16 || len(parts[3]) != 2 ||
		parts[0] == "ff" || parts[0] == "00" && len(parts) != 4 {
		return "", "", false, false
	}
	for _, part := range parts[:4] {
		if strings.Trim(part, "0123456789abcdef") != "" {
			return "", "", false, false
		}
	}
	flags, err := strconv.ParseUint(parts[3], 16, 8)
	nothing := strings.Trim(parts[1], "0") == "" || strings.Trim(parts[2], "0") == ""
	return parts[1], parts[2], flags&1 == 1, err == nil && !nothing
}

// nanos returns a time as OpenTelemetry writes it.
func nanos(t time.Time) string {
	return strconv.FormatInt(max(0, min(t.UnixNano(), math.MaxInt64)), 10)
}
