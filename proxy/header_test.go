package proxy_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/plain"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// frontend is one of the ways in which a request reaches the handler. Each buffers responses differently.
type frontend struct {
	name                    string
	isPlain, isTLS, isHTTP2 bool
}

var frontends = []frontend{
	{name: "plain", isPlain: true},
	{name: "plain with TLS", isPlain: true, isTLS: true},
	{name: "standard"},
	{name: "HTTP2", isTLS: true, isHTTP2: true},
}

// startInMemory is start for virtual time.
func startInMemory(t *testing.T, o *origintest.Origin, front frontend, fetches int, disk int64) *pool {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { time.Sleep(10 * time.Second) }) // TLS connections take a moment to close
	network := new(origintest.Net)
	origintest.ServeIn(t, network, "hub.test:80", o)
	conf := upstream.Config{Name: "docker.io", Endpoints: []string{"http://hub.test"}, Fetches: fetches}
	registries, err := upstream.New([]upstream.Config{conf}, upstream.Options{Dial: network.DialContext})
	must(err)
	t.Cleanup(func() { _ = registries.Close() })
	store, err := cache.New(t.Context(), registries, cache.Options{Dir: t.TempDir(), Disk: disk, ScrubRate: -1})
	must(err)
	t.Cleanup(func() { _ = store.Close() })

	transport := &http.Transport{DialContext: network.DialContext, ForceAttemptHTTP2: front.isHTTP2}
	p := &pool{Origin: o, store: store, url: "http://pool.test:5000", client: &http.Client{Transport: transport}}
	l, err := network.Listen("pool.test:5000")
	must(err)
	if front.isTLS {
		ca, err := origintest.NewCA()
		must(err)
		cert, err := ca.Issue(time.Now().Add(time.Hour), "pool.test")
		must(err)
		l = tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"h2", "http/1.1"}})
		transport.TLSClientConfig = &tls.Config{RootCAs: ca.Pool()}
		p.url = "https://pool.test:5000"
	}
	server := proxy.Server(&proxy.Handler{Store: store, Names: names}, nil)
	both := plain.New(server)
	if front.isPlain {
		l = both.Listener(l)
	}
	go func() { _ = server.Serve(l) }() // runs until it is closed
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		_ = both.Close()
	})
	return p
}

// openPromptly requests a blob, and checks that the header arrives within a second. byteRange is optional.
func (p *pool) openPromptly(t *testing.T, layer *origintest.Content, byteRange string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, p.url+blob("library/app", layer.Digest()), nil)
	if err != nil {
		t.Fatal(err)
	}
	if byteRange != "" {
		req.Header.Set("Range", "bytes="+byteRange)
	}
	began := time.Now()
	res, err := p.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = res.Body.Close() })
	if took := time.Since(began); took > time.Second || res.StatusCode >= http.StatusMultipleChoices {
		t.Errorf("range %q: got %s after %v, want success within a second", byteRange, res.Status, took)
	}
	return res
}

func TestHeaderLeavesWhileTheRegistryPauses(t *testing.T) {
	const size, largeDisk, smallDisk = 512 << 10, 1 << 30, 256 << 10
	cases := []struct {
		name      string
		byteRange string
		pauseAt   int64
		disk      int64
	}{
		{"before the first byte", "", 0, largeDisk},
		{"in the middle", "", size / 2, largeDisk},
		{"in a blob that cannot be stored", "", 0, smallDisk},
		{"after a few bytes of a range", "0-99999", 100, largeDisk},
		{"before the first of several ranges", "0-99,200000-200099", 0, largeDisk},
	}
	for _, front := range frontends {
		for _, c := range cases {
			t.Run(front.name+"/"+c.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					o := origintest.New()
					layer := o.PutBlob("library/app", origintest.Synthetic(1, size))
					time.AfterFunc(2*time.Minute, o.When(origintest.Blob, origintest.GET).StallAt(c.pauseAt).Release)
					res := startInMemory(t, o, front, 0, c.disk).openPromptly(t, layer, c.byteRange)
					if n, err := io.Copy(io.Discard, res.Body); err != nil || n != res.ContentLength {
						t.Errorf("got %d bytes and %v, want all %d after the pause", n, err, res.ContentLength)
					}
				})
			})
		}
	}
}

// containerd can fetch a layer in chunks of 8 MiB. The second is close enough to wait for the first, and the third needs a download slot.
func TestHeaderOfALaterChunkDoesNotWaitForEarlierOnes(t *testing.T) {
	const chunk = 8 << 20
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		layer := o.PutBlob("library/app", origintest.Synthetic(1, 3*chunk))
		o.Pace(16 << 10)
		p := startInMemory(t, o, frontends[0], 1, 1<<30)
		p.openPromptly(t, layer, "0-")
		for i := 1; i < 3; i++ {
			p.openPromptly(t, layer, fmt.Sprint(i*chunk, "-"))
		}
	})
}

func TestImmediateFailureGetsAnErrorStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := origintest.New()
		layer := o.PutBlob("library/app", origintest.Synthetic(1, 4<<10))
		rule := o.When(origintest.Blob).Flip(0).StallAt(100)
		time.AfterFunc(500*time.Millisecond, rule.Release)
		p := startInMemory(t, o, frontends[0], 0, 1<<30)
		if a := p.get(t, blob("library/app", layer.Digest())); a.StatusCode != http.StatusBadGateway {
			t.Errorf("got %s for a corrupt blob, want 502", a.Status)
		}
	})
}

// Only real sockets use sendfile and TCP_CORK.
func TestHeaderLeavesBeforeSendfile(t *testing.T) {
	t.Parallel()
	o := origintest.New()
	layer := o.PutBlob("library/app", origintest.Synthetic(1, 1<<20))
	pause := o.When(origintest.Blob).StallAt(0)
	p := start(t, o)
	p.client.Timeout = time.Minute
	res, err := p.client.Get(p.url + blob("library/app", layer.Digest()))
	if err != nil {
		t.Fatalf("want the header while the registry pauses: %v", err)
	}
	defer res.Body.Close()
	pause.Release()
	if err := layer.Compare(res.Body, 0, -1); err != nil {
		t.Errorf("want the blob after the pause: %v", err)
	}
}
