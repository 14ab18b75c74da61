package scenario

import (
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// traceCollector receives the spans that are sent to collector.test.
type traceCollector struct {
	mu  sync.Mutex
	got []*otlp.ResourceSpans
}

func collectTraces(t *testing.T, n *origintest.Net) *traceCollector {
	t.Helper()
	l, err := n.Listen("collector.test:80")
	if err != nil {
		t.Fatal(err)
	}
	c := new(traceCollector)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var one otlp.TracesData
		body, _ := io.ReadAll(r.Body) // a truncated one cannot be decoded
		if err := proto.Unmarshal(body, &one); err != nil || r.Header.Get("Content-Type") != "application/x-protobuf" || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL, err)
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.got = append(c.got, one.ResourceSpans...)
	})}
	go func() { _ = server.Serve(l) }() // until it is closed
	t.Cleanup(func() { _ = server.Close() })
	return c
}

func (c *traceCollector) received() []*otlp.ResourceSpans {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.got
}

// TestTraces checks that the requests to a registry belong to the trace of the client's request that caused them, and that the
// registry is told so.
func TestTraces(t *testing.T) {
	t.Parallel()
	bubble(t, "collector", func(t *testing.T) {
		registry, n := origintest.New(), new(origintest.Net)
		img := registry.PutImage(repo, "1", origintest.Spec{})
		collector := collectTraces(t, n)
		w := inBubble(t, registry, plan{net: n, file: "traces: {url: 'http://collector.test/v1/traces'}\n"})
		const trace, parent = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
		w.get(manifestPath("1"), "Traceparent", "00-"+trace+"-"+parent+"-01").brings(t, img.Top.Content)
		w.get(manifestPath("none")).is(t, http.StatusNotFound)
		_ = system.Sleep(t.Context(), time.Minute)
		got := collector.received()
		var client, upstream string // the span of the client's request, and of what the registry was asked
		failed := false
		for _, r := range got {
			for _, s := range r.ScopeSpans[0].Spans {
				switch {
				case hex.EncodeToString(s.TraceId) != trace && s.Kind == 2:
					if s.Status.GetCode() != 0 {
						t.Errorf("that an image is missing is an error of this server: %+v", s)
					}
				case hex.EncodeToString(s.TraceId) != trace:
					failed = failed || s.Status.GetCode() == 2 && strings.Contains(s.Status.GetMessage(), "404")
				case s.Kind == 2 && hex.EncodeToString(s.ParentSpanId) == parent && s.Name == "GET manifest":
					client = hex.EncodeToString(s.SpanId)
				case s.Kind == 3:
					upstream = hex.EncodeToString(s.ParentSpanId) + " " + hex.EncodeToString(s.SpanId)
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

func TestTracesOfAHealthyClusterNameItsMembersAndHaveNoErrors(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		hub := origintest.New()
		hub.RequireToken(origintest.TokenServer{})
		f := startFleet(t, hub, 3, fleetSetup{file: "traces: {url: 'http://collector.test/v1/traces'}\n"})
		collector := collectTraces(t, f.network)
		for i, first := range f.members {
			tag := fmt.Sprint(i)
			img := hub.PutImage(repo, tag, origintest.Spec{Seed: uint64(i), Layers: make([]origintest.Layer, 4)})
			pushed := first.image(apps+"/app", tag, "layer "+tag)
			for range 2 { // the second round revalidates the tag
				for _, w := range f.members {
					w.pulls(tag, img)
					w.has(apps+"/app/manifests/"+tag, pushed)
				}
				time.Sleep(2 * fleetTTL)
			}
		}
		instances := map[string]bool{}
		spans := map[string]int{}
		for _, r := range collector.received() {
			for _, a := range r.Resource.Attributes {
				if a.Key == "service.instance.id" {
					instances[a.Value.GetStringValue()] = true
				}
			}
			for _, s := range r.ScopeSpans[0].Spans {
				spans[s.Name]++
				if s.Status.GetCode() != 0 {
					t.Errorf("want no error, got %q in a span %q", s.Status.GetMessage(), s.Name)
				}
			}
		}
		if got := slices.Sorted(maps.Keys(instances)); !slices.Equal(got, []string{"m0", "m1", "m2"}) {
			t.Errorf("want the members' names as instances, got %q", got)
		}
		if spans["ask member"] == 0 || spans["upstream"] == 0 {
			t.Errorf("want spans of requests to members and to the registry, got %v", spans)
		}
	})
}
