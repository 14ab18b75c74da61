package trace

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// TestContext checks which traceparent headers a request's span continues.
func TestContext(t *testing.T) {
	const trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
	for header, continues := range map[string]bool{
		"00-" + trace + "-" + parent + "-01":      true,
		"01-" + trace + "-" + parent + "-03-more": true,
		"": false,
		"00-" + trace + "-" + parent + "-01-more":                  false,
		"ff-" + trace + "-" + parent + "-01":                       false,
		"00-" + strings.ToUpper(trace) + "-" + parent + "-01":      false,
		"00-" + strings.Repeat("0", 32) + "-" + parent + "-01":     false,
		"00-" + trace + "-" + strings.Repeat("0", 16) + "-01":      false,
		"00-" + trace[1:] + "-" + parent + "-01":                   false,
		"00-" + trace + "-" + parent + "-0x":                       false,
		"00-\r\nX: 1aaaaaaaaaaaaaaaaaaaaaaaaaaa-" + parent + "-01": false,
	} {
		req := httptest.NewRequest(http.MethodGet, "/", nil)
		req.Header["Traceparent"] = []string{header}
		_, s := New(Options{Share: 1}).Start(req, "")
		if s == nil || (s.trace == trace && s.parent == parent) != continues || len(s.trace) != 32 || s.trace != trace && s.parent != "" {
			t.Errorf("%q: %+v", header, s)
		}
	}
	req := httptest.NewRequest(http.MethodGet, "/", nil)
	if _, s := New(Options{}).Start(req, ""); s != nil {
		t.Error("recorded with a share of 0")
	}
	req.Header.Set("Traceparent", "00-"+trace+"-"+parent+"-00")
	if _, s := New(Options{Share: 1}).Start(req, ""); s != nil {
		t.Error("recorded although the sender does not record")
	}
}

// TestErrors checks which answers are errors, by OpenTelemetry's conventions for HTTP.
func TestErrors(t *testing.T) {
	r := New(Options{Share: 1})
	cut := errors.New("cut off")
	for _, c := range []struct {
		kind   Kind
		status int
		err    error
		fails  bool
		kindOf any // of the error
	}{
		{Server, 200, nil, false, nil},
		{Server, 404, cut, false, nil},
		{Server, 502, cut, true, "502"},
		{Server, 200, cut, true, "_OTHER"},
		{Client, 304, nil, false, nil},
		{Client, 404, nil, true, "404"},
		{Client, 502, nil, true, "502"},
		{Client, 0, cut, true, "_OTHER"},
	} {
		s := &Span{recorder: r, kind: c.kind}
		s.EndHTTP(c.status, c.err)
		if got := <-r.spans; (got.failure != "") != c.fails || got.attributes["error.type"] != c.kindOf {
			t.Errorf("%+v: %q, %v", c, got.failure, got.attributes)
		}
	}
}

func TestOnlyRoutineResponsesAreNoErrors(t *testing.T) {
	r := New(Options{Share: 1})
	for _, c := range []struct {
		status        int
		authorization string
		fails         bool
	}{
		{http.StatusUnauthorized, "", false},
		{http.StatusUnauthorized, "Bearer expired", true},
		{http.StatusNotFound, "", false},
		{http.StatusForbidden, "", true},
	} {
		req := httptest.NewRequest(http.MethodGet, "/", nil)
		req.Header.Set("Authorization", c.authorization)
		ctx, _ := r.Start(req, "client")
		respond := func(*http.Request) (*http.Response, error) { return &http.Response{StatusCode: c.status}, nil }
		if _, err := RoundTripExpecting(req.WithContext(ctx), "lookup", respond, http.StatusNotFound); err != nil {
			t.Fatal(err)
		}
		if got := <-r.spans; (got.failure != "") != c.fails || got.attributes["http.response.status_code"] != c.status {
			t.Errorf("want %+v, got the failure %q and %v", c, got.failure, got.attributes)
		}
	}
}
