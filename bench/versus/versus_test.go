package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func testBench(t *testing.T) *bench {
	t.Helper()
	b, err := newBench(options{size: 3<<20 + 1, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

func TestOriginServesWhatItPublishes(t *testing.T) {
	b := testBench(t)
	for path, digest := range map[string]string{
		b.hot.path(): b.hot.digest, b.manifestPath(): b.manifest, b.manifestByName(): b.manifest,
	} {
		if err := verify(t.Context(), at(b.origin), path, digest); err != nil {
			t.Error(err)
		}
	}
	if gets, sent := b.hot.gets.Load(), b.hot.sent.Load(); gets != 1 || sent != b.hot.size {
		t.Errorf("counted %d GETs and %d bytes, want 1 and %d", gets, sent, b.hot.size)
	}
	if err := verify(t.Context(), at(b.origin), b.manifestPath(), b.hot.digest); err == nil {
		t.Error("a wrong digest was not noticed")
	}
}

func TestOriginServesRangesAndHeads(t *testing.T) {
	b := testBench(t)
	url := "http://" + b.origin.addr + b.hot.path()
	req, _ := http.NewRequest(http.MethodGet, url, nil)
	req.Header.Set("Range", "bytes=10-19")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	part, err := io.ReadAll(resp.Body)
	resp.Body.Close()
	if err != nil || resp.StatusCode != http.StatusPartialContent || len(part) != 10 {
		t.Errorf("a range gave %s and %d bytes, %v", resp.Status, len(part), err)
	}
	resp, err = http.Head(url)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.ContentLength != b.hot.size || resp.Header.Get("Docker-Content-Digest") != b.hot.digest {
		t.Errorf("HEAD gave %d bytes of %s", resp.ContentLength, resp.Header.Get("Docker-Content-Digest"))
	}
}

func TestOriginKeepsItsPace(t *testing.T) {
	b := testBench(t)
	slow, err := b.origin.add(2<<20, line{pace: 20 << 20})
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := verify(t.Context(), at(b.origin), slow.path(), slow.digest); err != nil {
		t.Fatal(err)
	}
	// The last step leaves one step's time before the end.
	if took, least := time.Since(began), (100-13)*time.Millisecond; took < least {
		t.Errorf("2 MiB at 20 MiB/s took %v, want at least %v", took, least)
	}
}

func TestClientChecksLengths(t *testing.T) {
	b := testBench(t)
	c, err := dial(b.origin.addr, net.IPv4(127, 0, 0, 9))
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	for range 2 {
		times, err := c.get(b.hot.path(), b.hot.size)
		if err != nil || times.first.IsZero() || times.last.Before(times.first) {
			t.Errorf("got %v, %v", times, err)
		}
	}
	if _, err := c.get(b.hot.path(), b.hot.size-1); err == nil {
		t.Error("a wrong length was not noticed")
	}
}

func TestContestantsServeTheRightBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	b := testBench(t)
	for _, c := range contestants {
		if strings.HasPrefix(c.name, "tidepool") {
			continue // it needs a program that was built
		}
		t.Run(c.name, func(t *testing.T) {
			s, err := b.admit(t.Context(), c, setup{})
			if err != nil && strings.HasPrefix(err.Error(), "not installed") {
				t.Skip(err)
			}
			if err != nil {
				t.Fatal(err)
			}
			defer s.stop()
			if _, err := b.coldPull(t.Context(), s, 2, line{}); err != nil {
				t.Error(err)
			}
			if used, err := anonymous(s.pid()); err != nil || used < 1<<16 {
				t.Errorf("it uses %d bytes of memory, %v", used, err)
			}
		})
	}
}

// A pull that the benchmark counts has made every request, and has a token if the server asks for one.
func TestRealClientsPullWholeImages(t *testing.T) {
	b := testBench(t)
	steps, err := b.stepsOf(smallImage)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		realClient
		connections, withToken int64
	}{{docker, 9, 7}, {containerd, 5, 0}, {oneConnection, 1, 7}} {
		var connections, withToken atomic.Int64
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/v2/":
				w.WriteHeader(http.StatusUnauthorized)
			case r.URL.Path == "/v2/token":
				_, _ = io.WriteString(w, `{"token": "t"}`)
			case r.Header.Get("Authorization") == "Bearer t":
				withToken.Add(1)
				fallthrough
			default:
				b.origin.ServeHTTP(w, r)
			}
		}))
		s.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context { connections.Add(1); return ctx }
		s.Start()
		n := c.at(&server{listen: s.Listener.Addr().String()}, 0, 0)
		if err := n.pull(steps); err != nil || connections.Load() != c.connections || withToken.Load() != c.withToken {
			t.Errorf("got %v, %d connections and %d requests with a token, want %+v", err, connections.Load(), withToken.Load(), c)
		}
		s.Close()
	}
}

func TestManifestIsOneKiB(t *testing.T) {
	b := testBench(t)
	m := b.origin.manifests["latest"]
	var parsed struct{ Layers []struct{ Digest string } }
	if err := json.Unmarshal(m, &parsed); err != nil {
		t.Fatal(err)
	}
	if len(m) != manifestSize || parsed.Layers[0].Digest != b.small.digest {
		t.Errorf("%d bytes: %s", len(m), m)
	}
}

func TestOnlyCompleteResponsesCountAsHits(t *testing.T) {
	for response, want := range map[string]bool{
		"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}":        true,
		"HTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}": false,
		"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\n{ }":       false,
		"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{":         false,
		"HTTP/1.1 200 OK\r\n":                                   false,
	} {
		if err := skipResponse(bufio.NewReader(strings.NewReader(response)), []byte("Content-Length: 2\r\n"), 2); (err == nil) != want {
			t.Errorf("%q: got error %v, want success: %v", response, err, want)
		}
	}
}

func TestReport(t *testing.T) {
	fast := &result{
		Load: "hot", Metric: "throughput", Unit: "GB/s",
		Samples: map[string][]float64{"tidepool": {3, 2, 4}, "nginx": {2, 2, 1}, "varnish": {6}},
		metric:  metric{digits: 1},
	}
	slow := &result{
		Load: "stop", Metric: "memory", Failed: map[string]string{"nginx": "fell\nover"},
		Samples: map[string][]float64{"tidepool": {40}},
	}
	r := report{Contestants: []string{"tidepool", "nginx", "varnish"}, Results: []*result{fast, slow},
		LeftOut: map[string]string{"docker-registry": "not installed"}}
	var page strings.Builder
	r.table(&page)
	for _, want := range []string{
		"| hot | throughput, GB/s | 3.0 ± 1.0 | 2.0 ± 0.5 | 6.0 ± 0.0 |",
		"| hot | throughput, GB/s | tie (1.00–4.00) | 0.50 (0.50–0.50) |\n",
		"| stop | memory | 40 ± 0 | failed | – |",
		"| stop | memory | – | – |\n",
		"- skipped: docker-registry: not installed\n",
		"- failed: nginx, stop: fell; over\n",
	} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q:\n%s", want, &page)
		}
	}
}

func TestFailureOfOurOwn(t *testing.T) {
	r := report{Results: []*result{{Load: "hot", Failed: map[string]string{"nginx": "fell over"}}}}
	if err := r.failure("tidepool"); err != nil {
		t.Error(err)
	}
	r.Results[0].Failed["tidepool"] = "fell over"
	if err := r.failure("tidepool"); err == nil {
		t.Error("a load that failed is no failure")
	}
}

func TestParse(t *testing.T) {
	o, err := parse([]string{"-rows", "hot,cold", "-reps", "3", "-size", "8"})
	if err != nil || len(o.rows) != 2 || o.size != 8<<20 {
		t.Errorf("got %+v, %v", o, err)
	}
	for _, bad := range [][]string{{"-rows", "warm"}, {"-only", "squid"}, {"-reps", "0"}, {"-output", "xml"}, {"-duration", "0s"}, {"more"}} {
		if _, err := parse(bad); err == nil {
			t.Errorf("%v was taken", bad)
		}
	}
}

// at returns the origin as a server that needs no login.
func at(o *origin) *server { return &server{listen: o.addr} }
