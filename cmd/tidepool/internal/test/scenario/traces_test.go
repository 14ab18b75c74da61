package scenario

import (
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// exported is what a collector gets.
type exported struct {
	ResourceSpans []struct {
		ScopeSpans []struct {
			Spans []struct {
				TraceID, SpanID, ParentSpanID, Name string
				Kind                                int
				StartTimeUnixNano, EndTimeUnixNano  string
				Status                              struct {
					Code    int
					Message string
				}
			}
		}
	}
}

// TestTraces checks that the requests to a registry belong to the trace of the client's request that caused them, and that the
// registry is told so.
func TestTraces(t *testing.T) {
	t.Parallel()
	bubble(t, "collector", func(t *testing.T) {
		registry, n := origintest.New(), new(origintest.Net)
		img := registry.PutImage(repo, "1", origintest.Spec{})
		var mu sync.Mutex // guards what follows
		var got exported
		l, err := n.Listen("collector.test:80")
		if err != nil {
			t.Fatal(err)
		}
		collector := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			var one exported
			if err := json.NewDecoder(r.Body).Decode(&one); err != nil || r.URL.Path != "/v1/traces" {
				t.Errorf("%s: %v", r.URL, err)
			}
			got.ResourceSpans = append(got.ResourceSpans, one.ResourceSpans...)
		})}
		go func() { _ = collector.Serve(l) }() // until it is closed
		t.Cleanup(func() { _ = collector.Close() })
		w := inBubble(t, registry, plan{net: n, file: "traces: {url: 'http://collector.test/v1/traces'}\n"})
		const trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
		w.get(manifestPath("1"), "Traceparent", "00-"+trace+"-"+parent+"-01").brings(t, img.Top.Content)
		w.get(manifestPath("none")).is(t, http.StatusNotFound)
		_ = system.Sleep(t.Context(), time.Minute)
		mu.Lock()
		defer mu.Unlock()
		var client, upstream string // the span of the client's request, and of what the registry was asked
		failed := false
		for _, r := range got.ResourceSpans {
			for _, s := range r.ScopeSpans[0].Spans {
				switch {
				case s.TraceID != trace && s.Kind == 2:
					if s.Status.Code != 0 {
						t.Errorf("that an image is missing is an error of this server: %+v", s)
					}
				case s.TraceID != trace:
					failed = failed || s.Status.Code == 2 && strings.Contains(s.Status.Message, "404")
				case s.Kind == 2 && s.ParentSpanID == parent && s.Name == "GET manifest" && s.EndTimeUnixNano >= s.StartTimeUnixNano:
					client = s.SpanID
				case s.Kind == 3:
					upstream = s.ParentSpanID + " " + s.SpanID
				}
			}
		}
		if !failed || client == "" || !strings.HasPrefix(upstream, client+" ") {
			t.Errorf("%+v", got)
		}
		told := false
		for _, r := range registry.Requests() {
			told = told || strings.HasPrefix(r.Header.Get("Traceparent"), "00-"+trace+"-")
		}
		if !told {
			t.Errorf("the registry was not told of the trace: %+v", registry.Requests())
		}
	})
}
