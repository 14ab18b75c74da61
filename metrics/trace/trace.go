// Package trace records requests as OpenTelemetry spans. Requests to upstreams and members carry the context of their trace, so that all
// spans of a pull are found together. Without a Recorder, nothing is allocated.
package trace

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const scope = "tidepool"

// Start begins the span of an incoming request, as a part of its sender's trace. If that is recorded, the returned request has it in its
// context. A nil Recorder records nothing.
func (r *Recorder) Start(req *http.Request, name string) (*http.Request, trace.Span) {
	if r == nil {
		return req, trace.SpanFromContext(req.Context())
	}
	ctx := propagation.TraceContext{}.Extract(req.Context(), propagation.HeaderCarrier{"Traceparent": req.Header["Traceparent"]})
	ctx, span := r.provider().Tracer(scope).Start(ctx, name, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return req, span
	}
	return req.WithContext(ctx), span
}

// Of returns the span of the request that ctx is for, and whether it is recorded.
func Of(ctx context.Context) (trace.Span, bool) {
	span := trace.SpanFromContext(ctx)
	return span, span.SpanContext().IsSampled()
}

// RoundTrip sends a request by do, and records it as a part of the trace that the request's context belongs to. A challenge to a
// request without credentials is no error.
func RoundTrip(req *http.Request, name string, do func(*http.Request) (*http.Response, error)) (*http.Response, error) {
	return RoundTripExpecting(req, name, do)
}

// RoundTripExpecting is RoundTrip for a protocol in which some error statuses are routine responses.
func RoundTripExpecting(req *http.Request, name string, do func(*http.Request) (*http.Response, error), routine ...int) (*http.Response, error) {
	parent, isRecorded := Of(req.Context())
	if !isRecorded {
		return do(req)
	}
	ctx, span := parent.TracerProvider().Tracer(scope).Start(req.Context(), name, trace.WithSpanKind(trace.SpanKindClient))
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(req.Header))
	Set(span, map[string]string{"http.request.method": req.Method, "server.address": req.URL.Hostname(), "url.path": req.URL.Path})
	res, err := do(req)
	status := 0
	if err == nil {
		status = res.StatusCode
	}
	isChallenge := status == http.StatusUnauthorized && req.Header.Get("Authorization") == ""
	end(span, status, err, status >= http.StatusBadRequest && !isChallenge && !slices.Contains(routine, status))
	return res, err
}

// Set adds the attributes that are not empty. Invalid UTF-8 from one client would make a whole batch unsendable.
func Set(span trace.Span, attributes map[string]string) {
	for name, value := range attributes {
		if value != "" {
			span.SetAttributes(attribute.String(name, strings.ToValidUTF8(value, "?")))
		}
	}
}

// End ends the span of an incoming request. By OpenTelemetry's conventions, a 4xx is an error only to the sender.
func End(span trace.Span, status int, sent int64, err error) {
	span.SetAttributes(attribute.Int64("http.response.body.size", sent))
	end(span, status, err, status >= http.StatusInternalServerError)
}

// end records the result of a request. status is 0 if there was no response.
func end(span trace.Span, status int, err error, isErrorStatus bool) {
	defer span.End()
	if status != 0 {
		span.SetAttributes(attribute.Int("http.response.status_code", status))
	}
	if err != nil {
		Set(span, map[string]string{"tidepool.reason": err.Error()})
	}
	kind := "_OTHER"
	if isErrorStatus {
		kind = strconv.Itoa(status)
		err = cmp.Or(err, errors.New(kind+" "+http.StatusText(status)))
	} else if err == nil || status >= http.StatusBadRequest {
		return
	}
	span.SetAttributes(attribute.String("error.type", kind))
	span.SetStatus(codes.Error, strings.ToValidUTF8(err.Error(), "?"))
}
