package trace

import (
	"context"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"go.uber.org/zap/zaptest"
	"google.golang.org/protobuf/proto"
)

// recorded returns the spans that a collector gets from some work.
func recorded(t *testing.T, share float64, work func(*Recorder)) (spans []*otlp.Span) {
	t.Helper()
	r := New(Options{Share: share, Log: zaptest.NewLogger(t), Post: func(_ context.Context, body []byte) (*http.Response, error) {
		var data otlp.TracesData
		err := proto.Unmarshal(body, &data)
		spans = append(spans, data.GetResourceSpans()[0].ScopeSpans[0].Spans...)
		return httptest.NewRecorder().Result(), err
	}})
	work(r)
	if err := r.provider().Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	return spans
}

func request(header, value string) *http.Request {
	req := httptest.NewRequest(http.MethodGet, "/", nil)
	req.Header.Set(header, value)
	return req
}

func errorType(span *otlp.Span) string {
	for _, a := range span.Attributes {
		if a.Key == "error.type" && span.Status.GetCode() == otlp.Status_STATUS_CODE_ERROR {
			return a.Value.GetStringValue()
		}
	}
	return ""
}

func TestTheSenderDecidesWhetherARequestIsRecorded(t *testing.T) {
	const id = "4bf92f3577b34da6a3ce929d0e0e4736"
	for _, c := range []struct {
		header string
		share  float64
		spans  int
	}{{"00-" + id + "-00f067aa0ba902b7-01", 0, 1}, {"00-" + id + "-00f067aa0ba902b7-00", 1, 0}, {"", 0, 0}, {"invalid", 1, 1}} {
		spans := recorded(t, c.share, func(r *Recorder) {
			_, span := r.Start(request("Traceparent", c.header), "GET")
			span.End()
		})
		if len(spans) != c.spans || c.spans > 0 && (hex.EncodeToString(spans[0].TraceId) == id) != (c.share == 0) {
			t.Errorf("%+v: got %v", c, spans)
		}
	}
}

func TestOnlyTheServersOwnFailuresAreItsErrors(t *testing.T) {
	failure := errors.New("truncated \xff")
	for _, c := range []struct {
		status int
		err    error
		want   string
	}{{200, nil, ""}, {404, failure, ""}, {502, failure, "502"}, {200, failure, "_OTHER"}} {
		spans := recorded(t, 1, func(r *Recorder) {
			_, span := r.Start(request("Accept", ""), "GET")
			End(span, c.status, 0, c.err)
		})
		if len(spans) != 1 || errorType(spans[0]) != c.want {
			t.Errorf("%+v: got %v", c, spans)
		}
	}
}

func TestOnlyRoutineResponsesAreNoErrors(t *testing.T) {
	for _, c := range []struct {
		status              int
		authorization, want string
	}{{304, "", ""}, {401, "", ""}, {401, "Bearer expired", "401"}, {404, "", ""}, {403, "", "403"}, {502, "", "502"}, {0, "", "_OTHER"}} {
		spans := recorded(t, 1, func(r *Recorder) {
			req, parent := r.Start(request("Authorization", c.authorization), "client")
			parent.End() // a download may outlast its client
			_, _ = RoundTripExpecting(req, "lookup", func(*http.Request) (*http.Response, error) {
				if c.status == 0 {
					return nil, errors.New("refused")
				}
				return &http.Response{StatusCode: c.status}, nil
			}, http.StatusNotFound)
		})
		if len(spans) != 2 || errorType(spans[1]) != c.want {
			t.Errorf("%+v: got %v", c, spans)
		}
	}
}

func TestNothingIsAllocatedWhileTracingIsOff(t *testing.T) {
	req, res := request("Traceparent", "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"), &http.Response{}
	respond := func(*http.Request) (*http.Response, error) { return res, nil }
	if n := testing.AllocsPerRun(10, func() {
		req, span := (*Recorder)(nil).Start(req, "member")
		_, _ = RoundTripExpecting(req, "lookup", respond, http.StatusNotFound)
		span.End()
	}); n > 0 {
		t.Errorf("got %v allocations", n)
	}
}
