package scenario

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestServerInVirtualTime runs a complete server in a synctest bubble. Its goroutines must wait for nothing but the
// network and the clock, and all of them must end.
func TestServerInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		layer := o.PutBlob(repo, origintest.Synthetic(1, 1<<20))
		o.PutImage(repo, "1", origintest.Spec{})
		w := inBubble(t, o)
		for range 2 {
			w.get("/v2/app/blobs/"+layer.Digest().String()).brings(t, layer)
		}
		if n := o.Bytes(origintest.Blob); n != layer.Size() {
			t.Errorf("the registry sent %d bytes", n)
		}
		w.get("/v2/app/manifests/1").is(t, 200)
		w.get("/v2/nowhere.test/app/manifests/1").is(t, 403)
		time.Sleep(time.Hour) // virtual: what runs in the background runs
		w.get("/docker.io/v2/library/app/manifests/1").is(t, 200)

		w.admin("/healthz?verbose").is(t, 200)
		metrics := string(w.admin("/metrics").body)
		for _, line := range []string{
			`tidepool_http_requests_total{kind="blob",status="200",tier="disk"} 1`,
			`tidepool_http_requests_total{kind="manifest",status="403",tier="none"} 1`,
			`tidepool_cache_opened_total{tier="upstream"} 2`,
			`tidepool_upstream_endpoint_up{endpoint="http://hub.test",upstream="docker.io"} 1`,
		} {
			if !strings.Contains(metrics, "\n"+line+"\n") {
				t.Errorf("no %s in\n%s", line, metrics)
			}
		}
	})
}

// TestStop checks that after SIGTERM readiness is gone, new clients are served for the configured time, and running
// answers end.
func TestStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		layer := o.PutBlob(repo, origintest.Synthetic(1, 1<<20))
		o.Pace(100 << 10)
		w := inBubble(t, o, plan{file: "shutdown_delay: 10s"})
		got := make(chan answered)
		go func() { got <- w.get(blobPath(layer.Digest())) }()
		time.Sleep(5 * time.Second)
		w.admin("/readyz").is(t, 200)

		began := time.Now()
		ended := make(chan struct{})
		go func() { w.close(); close(ended) }()
		synctest.Wait()
		w.admin("/readyz").is(t, 503)
		w.admin("/livez").is(t, 200)
		w.get("/v2/").is(t, 200)
		(<-got).brings(t, layer)
		w.client.CloseIdleConnections()
		<-ended
		if took := time.Since(began); took < 10*time.Second || took > 20*time.Second {
			t.Errorf("it took %v to end", took)
		}
		if a := w.get("/v2/"); a.err == nil {
			t.Error("it still answers")
		}
	})
}

// TestDrainIsBounded checks that an answer that does not end is cut off when its time is over.
func TestDrainIsBounded(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		layer := o.PutBlob(repo, origintest.Synthetic(1, 10<<20))
		o.Pace(100 << 10)
		w := inBubble(t, o)
		got := make(chan answered)
		go func() { got <- w.get(blobPath(layer.Digest())) }()
		time.Sleep(time.Second)
		began := time.Now()
		go w.close()
		if a := <-got; a.err == nil || bytes.Equal(a.body, layer.Bytes()) {
			t.Error("a part was taken for the whole")
		}
		synctest.Wait()
		if took := time.Since(began); took < 30*time.Second || took > 40*time.Second {
			t.Errorf("it took %v to end", took)
		}
	})
}

// TestClientsChooseNoLabels checks that names of upstreams that only clients wrote are not in the metrics.
// Guards against CVE-2026-49835.
func TestClientsChooseNoLabels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := inBubble(t, origintest.New(), plan{file: "any_upstream: true"})
		w.get("/v2/a.test/x/manifests/1").is(t, 502)
		w.get("/v2/b.test/x/manifests/1").is(t, 502)
		metrics := string(w.admin("/metrics").body)
		if strings.Contains(metrics, "a.test") || !strings.Contains(metrics, `tidepool_upstream_failures_total{upstream="other"}`) {
			t.Errorf("a client's words are labels:\n%s", metrics)
		}
	})
}

// TestEveryAddress checks that one address can be for both kinds of IP.
func TestEveryAddress(t *testing.T) {
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(""),
		Flags: map[string][]string{"listen": {":0"}, "admin": {"off"}, "data": {t.TempDir()}}})
	if err != nil {
		t.Fatal(err)
	}
	r, err := server.Start(t.Context(), loaded.Config, zap.NewNop(), server.Environment{})
	if err != nil {
		t.Fatal(err)
	}
	_, port, err := net.SplitHostPort(r.Addr.String())
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range []string{"127.0.0.1", "::1"} {
		resp, err := http.Get("http://" + net.JoinHostPort(host, port) + "/v2/")
		if err == nil {
			err = resp.Body.Close()
		}
		if err != nil && (host != "::1" || hasIPv6()) {
			t.Error(err)
		}
	}
	if err := r.Stop(context.WithoutCancel(t.Context())); err != nil {
		t.Error(err)
	}
}

func hasIPv6() bool {
	l, err := net.Listen("tcp", "[::1]:0")
	if err == nil {
		l.Close()
	}
	return err == nil
}
