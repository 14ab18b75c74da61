// Package scenario tests complete servers in this process, with their own registries and clients. Tests that take time run in a synctest
// bubble with a network in memory. Tests that move many bytes use loopback. They share one package because each package links a whole server.
package scenario

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/sourcetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/node"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

const (
	repo = "library/app"
	// tooLong is the longest time that a client may wait for a response, whatever the upstream does. The time is virtual.
	tooLong = 6 * time.Minute
)

// bubble runs a test in virtual time. The test fails if one of its goroutines does not end.
func bubble(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			// If both ends of a TLS connection close it at once, each waits up to five seconds for the other to read its last word.
			t.Cleanup(func() { time.Sleep(10 * time.Second) })
			test(t)
		})
	})
}

// plan has the settings of a pool that are not the default ones.
type plan struct {
	net         *origintest.Net   // nil: loopback
	registries  map[string]string // URLs by upstream; nil: docker.io at http://hub.test
	file        string            // text of the configuration file
	flags       map[string][]string
	dir         string             // data directory; "": a new one
	environment server.Environment // Dial and Listen come from net if that is set
	log         *zap.Logger
	scrub       string                                         // scrub: of the configuration; "": off
	trust       *tls.Config                                    // TLS settings of the client; nil: plain http
	wrap        func(*pool, *http.Transport) http.RoundTripper // changes the client's transport; optional

	gossip       node.Transport // nil: UDP and TCP
	features     []feature.New  // added before the server's own
	fromLoopback bool           // see loopbackListener; the admin listener has one unless remoteAdmin is set
	remoteAdmin  bool
}

// pool is a running server with a client.
type pool struct {
	*server.Server
	t      *testing.T
	plan   plan
	url    string
	client *http.Client
	down   bool

	hook    *feature.TestHook
	host    *feature.Host
	store   *cache.Cache
	cluster *node.Node
}

// fill starts a server with the settings in p.
func fill(t *testing.T, p plan) *pool {
	t.Helper()
	if p.dir == "" {
		p.dir = t.TempDir()
	}
	if p.registries == nil {
		p.registries = map[string]string{"docker.io": "http://hub.test"}
	}
	if p.log == nil {
		p.log = zap.NewNop()
	}
	if p.environment.FS == nil {
		p.environment.FS = new(steadyFS)
	}
	w := &pool{t: t, plan: p}
	w.open()
	t.Cleanup(w.close)
	return w
}

// inBubble starts a server whose upstream docker.io is o, in a new network in memory.
func inBubble(t *testing.T, o *origintest.Origin, plans ...plan) *pool {
	t.Helper()
	p := plan{}
	if len(plans) > 0 {
		p = plans[0]
	}
	if p.net == nil {
		p.net = new(origintest.Net)
	}
	origintest.ServeIn(t, p.net, "hub.test:80", o)
	return fill(t, p)
}

// open starts the server again after close, with the same data directory.
func (w *pool) open() {
	w.t.Helper()
	p := w.plan
	if p.net != nil {
		if p.environment.Dial == nil {
			p.environment.Dial = p.net.DialContext
		}
		p.environment.Listen = w.listener
	}
	w.hook = &feature.TestHook{Features: p.features}
	p.environment.Hook, p.environment.Gossip = w.hook, p.gossip
	p.environment.Timing = cmp.Or(p.environment.Timing, defaultTiming)
	var err error
	if w.Server, err = server.Start(w.t.Context(), w.configuration(), p.log, p.environment); err != nil {
		w.t.Fatal(err)
	}
	w.host = w.hook.Host
	w.store, w.cluster = w.host.Store, w.host.Cluster
	w.down, w.url, w.client = false, w.Scheme()+"://"+w.Addr.String(), w.newClient()
	if p.wrap != nil {
		w.client.Transport = p.wrap(w, w.client.Transport.(*http.Transport))
	}
}

func (w *pool) registries() *upstream.Registries { return w.host.Live().Registries }

// configuration reads the configuration in w.plan.
func (w *pool) configuration() config.Config {
	w.t.Helper()
	p := w.plan
	flags := map[string][]string{
		"listen": {"127.0.0.1:0"}, "admin": {"127.0.0.1:0"}, "data": {p.dir}, "disk": {"2GiB"},
	}
	if p.net != nil {
		flags["listen"], flags["admin"] = []string{"127.0.0.1:5000"}, []string{"127.0.0.1:5001"}
		flags["access-pull-private"] = []string{"anyone"} // clients in memory have no address, or pose as other hosts
	}
	for name, url := range p.registries {
		flags["upstream"] = append(flags["upstream"], name+"="+url)
	}
	maps.Copy(flags, p.flags)
	// With missing: 0s a 404 is not remembered, so the next request shows that a fault is over.
	file := "scrub: " + cmp.Or(p.scrub, "off") + "\nmissing: 0s\n" + p.file
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(file), Flags: flags})
	if err != nil {
		w.t.Fatal(err)
	}
	return loaded.Config
}

func (w *pool) listener(_, addr string) (net.Listener, error) {
	l, err := w.plan.net.Listen(addr)
	isAdmin := addr == "127.0.0.1:5001" || slices.Contains(w.plan.flags["admin"], addr)
	if w.plan.fromLoopback || isAdmin && !w.plan.remoteAdmin {
		l = loopbackListener{l}
	}
	return l, err
}

// close stops the server as SIGTERM does.
func (w *pool) close() {
	w.t.Helper()
	if w.down {
		return
	}
	w.down = true
	w.client.CloseIdleConnections()
	if err := w.Stop(context.WithoutCancel(w.t.Context())); err != nil {
		w.t.Errorf("stop: %v", err)
	}
}

// newClient returns a client that shares no connections with others.
func (w *pool) newClient() *http.Client {
	// The client drops an idle connection before the server does. Otherwise a test that sleeps for exactly the server's idle
	// timeout sends its next request on a connection that is being closed, and a POST is not retried.
	const idleTimeout = 50 * time.Second
	t := &http.Transport{DisableCompression: true, MaxIdleConnsPerHost: 256, IdleConnTimeout: idleTimeout, TLSClientConfig: w.plan.trust}
	if w.plan.net != nil {
		t.DialContext = w.plan.net.DialContext
	}
	return &http.Client{Transport: t}
}

// answered is a response that was read to its end.
type answered struct {
	status int
	header http.Header
	body   []byte
	err    error // why the response is incomplete, or why there is none
	took   time.Duration
}

// do makes a request and reads the response. Headers are pairs of name and value.
func (w *pool) do(method, path string, headers ...string) (a answered) {
	w.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(w.t.Context(), tooLong)
	defer cancel()
	res, err := w.ask(ctx, method, path, headers...)
	if err != nil {
		return answered{err: err, took: time.Since(began)}
	}
	defer res.Body.Close()
	a = answered{status: res.StatusCode, header: res.Header}
	a.body, a.err = io.ReadAll(res.Body)
	a.took = time.Since(began)
	if errors.Is(a.err, context.DeadlineExceeded) {
		w.t.Errorf("%s %s: no end of the answer after %v", method, path, tooLong)
	}
	return a
}

// ask is like do, but does not read the response. The path may be a complete URL.
func (w *pool) ask(ctx context.Context, method, path string, headers ...string) (*http.Response, error) {
	if strings.HasPrefix(path, "/") {
		path = w.url + path
	}
	req, err := http.NewRequestWithContext(ctx, method, path, nil)
	if err != nil {
		w.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i] == "Host" {
			req.Host = headers[i+1]
			continue
		}
		req.Header.Add(headers[i], headers[i+1])
	}
	res, err := w.client.Do(req)
	if errors.Is(err, context.DeadlineExceeded) {
		w.t.Errorf("%s %s: no answer after %v", method, path, tooLong)
	}
	return res, err
}

func (w *pool) get(path string, headers ...string) answered {
	w.t.Helper()
	return w.do(http.MethodGet, path, headers...)
}

func (w *pool) head(path string, headers ...string) answered {
	w.t.Helper()
	return w.do(http.MethodHead, path, headers...)
}

// admin makes a GET request to the admin listener. In a bubble it first waits until the server is idle, because refusals and large
// responses are counted after the client has read them. So only one goroutine of a bubble may call it at a time.
func (w *pool) admin(path string, headers ...string) answered {
	w.t.Helper()
	if w.plan.net != nil {
		synctest.Wait()
	}
	return w.get("http://"+w.AdminAddr.String()+path, headers...)
}

// String describes the response for error messages.
func (a answered) String() string {
	s := fmt.Sprintf("%d", a.status)
	if code := a.code(); code != "" {
		s += " " + code
	} else {
		s += fmt.Sprintf(", %d bytes", len(a.body))
	}
	if a.err != nil {
		s += fmt.Sprintf(", then %v", a.err)
	}
	return s
}

// code returns the error code of the distribution specification, or "" if the body has none.
func (a answered) code() string {
	var doc struct {
		Errors []struct{ Code, Message string }
	}
	if json.Unmarshal(a.body, &doc) != nil || len(doc.Errors) == 0 || doc.Errors[0].Message == "" {
		return ""
	}
	return doc.Errors[0].Code
}

// brings checks that the response has all of c.
func (a answered) brings(t *testing.T, c *origintest.Content) {
	t.Helper()
	if a.status != http.StatusOK || a.err != nil || !bytes.Equal(a.body, c.Bytes()) {
		t.Errorf("%v, want the %d bytes of %s; %.300s", a, c.Size(), c.Digest(), a.body)
	}
}

// refuses checks that the response is this error.
func (a answered) refuses(t *testing.T, status int, code string) {
	t.Helper()
	if a.status != status || a.code() != code || a.err != nil {
		t.Errorf("%v, want %d %s; %.300s", a, status, code, a.body)
	}
}

// is checks the status of a complete response.
func (a answered) is(t *testing.T, status int) {
	t.Helper()
	if a.status != status || a.err != nil {
		t.Errorf("%v, want %d; %.300s", a, status, a.body)
	}
}

// has checks headers, which are pairs of name and value. The value "" means that the header must be missing.
func (a answered) has(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if got := a.header.Get(pairs[i]); got != pairs[i+1] {
			t.Errorf("%s is %q, want %q", pairs[i], got, pairs[i+1])
		}
	}
}

func blobPath(d cache.Digest) string   { return "/v2/" + repo + "/blobs/" + d.String() }
func manifestPath(ref string) string   { return "/v2/" + repo + "/manifests/" + ref }
func digestPath(d cache.Digest) string { return manifestPath(d.String()) }

// pulls checks that the complete image can be pulled by its tag.
func (w *pool) pulls(tag string, img *origintest.Image) {
	w.t.Helper()
	if err := w.pull(tag, img); err != nil {
		w.t.Error(err)
	}
}

// pull pulls as a client does: the tag, every manifest, every blob.
func (w *pool) pull(tag string, img *origintest.Image) error {
	if a := w.get(manifestPath(tag)); a.status != http.StatusOK || !bytes.Equal(a.body, img.Top.Content.Bytes()) {
		return fmt.Errorf("%s: %v; %.300s", tag, a, a.body)
	}
	for _, m := range img.Manifests {
		if a := w.get(digestPath(m.Digest)); a.status != http.StatusOK || !bytes.Equal(a.body, m.Content.Bytes()) {
			return fmt.Errorf("manifest %s: %v; %.300s", m.Digest, a, a.body)
		}
	}
	for _, b := range img.Blobs {
		if a := w.get(blobPath(b.Digest)); a.status != http.StatusOK || a.err != nil || !bytes.Equal(a.body, b.Content.Bytes()) {
			return fmt.Errorf("blob %s: %v; %.300s", b.Digest, a, a.body)
		}
	}
	return nil
}

// keepsOnlyTruth checks that every stored file has the digest in its name, after all files were committed.
func (w *pool) keepsOnlyTruth() {
	w.t.Helper()
	if w.plan.net == nil {
		w.close()
	} else {
		synctest.Sleep(time.Second) // virtual: longer than a commit waits
	}
	if err := sourcetest.Files(w.plan.dir); err != nil {
		w.t.Errorf("the store: %v", err)
	}
}
