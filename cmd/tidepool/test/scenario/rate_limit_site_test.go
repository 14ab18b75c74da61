package scenario

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The User-Agents of the clients in an office.
const (
	agentContainerd = "containerd/v2.1.4"
	agentDocker     = "docker/28.3.0 go/go1.24 os/linux arch/amd64"
	agentPodman     = "containers/5.36.0 (github.com/containers/image)"
	agentSkopeo     = "skopeo/1.20.0"
	agentTrivy      = "trivy/0.65.0 go-containerregistry/v0.20.6"
	agentKyverno    = "Kyverno/v1.15.0 (linux; amd64) go-containerregistry/v0.20.6"
	agentRenovate   = "RenovateBot/41.0.0 (https://github.com/renovatebot/renovate)"
)

// hubLimit and hubWindow are Docker Hub's limit for an address without credentials.
const hubLimit, hubWindow = 100, 6 * time.Hour

// office is a server with the default configuration in front of a Docker Hub, and clients with addresses of their own. It lives in a bubble.
type office struct {
	*server.Server
	t    *testing.T
	hub  *origintest.Origin
	net  *networktest.Net
	dir  string
	file string
	log  *zap.Logger
	kind officeKind

	mu      sync.Mutex
	images  uint64          // made so far
	indexes map[string]bool // the digests of those that have one
	clients []*http.Client
}

// officeKind decides whether an account's public and private repositories are told apart.
type officeKind struct{ name, hubHost, pullPrivate string }

var (
	openOffice = officeKind{name: "all images for anyone", hubHost: "hub.test", pullPrivate: "anyone"}
	// teamOffice is configured as in docs/team-server.md. The real host name is only on the network in memory.
	teamOffice = officeKind{name: "default access", hubHost: content.HubAPI}
)

// inEachOffice runs a test in a bubble for each kind of office.
func inEachOffice(t *testing.T, name string, test func(*testing.T, officeKind)) {
	for _, k := range []officeKind{openOffice, teamOffice} {
		bubble(t, path.Join(name, k.name), func(t *testing.T) { test(t, k) })
	}
}

// addressedConn is a connection in memory that knows where it comes from.
type addressedConn struct {
	net.Conn
	remote net.Addr
}

func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

// newOffice starts the server with the text of a configuration file.
func newOffice(t *testing.T, file string) *office { return openOffice.start(t, file) }

func (k officeKind) start(t *testing.T, file string) *office {
	o := &office{t: t, hub: origintest.New(), dir: t.TempDir(), file: file, log: zap.NewNop(), kind: k, indexes: map[string]bool{}}
	o.net = &networktest.Net{Wrap: func(c net.Conn, remote string) net.Conn {
		if at, err := netip.ParseAddrPort(remote); err == nil {
			return addressedConn{c, net.TCPAddrFromAddrPort(at)}
		}
		return c
	}}
	o.hub.RateLimit(hubLimit, hubWindow, "192.0.2.7")
	o.hub.RetryAfter()
	if k == teamOffice {
		o.hub.IssueJWTs()
	}
	listener, err := o.net.Listen(k.hubHost + ":80")
	if err != nil {
		t.Fatal(err)
	}
	hub := &http.Server{Handler: o.hub}
	go func() { _ = hub.Serve(listener) }() // until Close
	t.Cleanup(func() { _ = hub.Close() })
	o.start()
	t.Cleanup(o.stop)
	return o
}

func (o *office) start() {
	o.t.Helper()
	flags := map[string][]string{
		"listen": {"10.0.0.1:5000"}, "admin": {"127.0.0.1:5001"}, "data": {o.dir}, "disk": {"2GiB"}, "upstream": {"docker.io=http://" + o.kind.hubHost},
	}
	if o.kind.pullPrivate != "" {
		flags["access-pull-private"] = []string{o.kind.pullPrivate}
	}
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader("scrub: off\n" + o.file), Flags: flags})
	if err != nil {
		o.t.Fatal(err)
	}
	o.Server, err = server.Start(o.t.Context(), loaded.Config, o.log, server.Environment{
		Timing: defaultTiming,
		FS:     new(steadyFS),
		Listen: func(_, addr string) (net.Listener, error) { return o.net.Listen(addr) },
		Dial:   func(ctx context.Context, _, addr string) (net.Conn, error) { return o.net.Dial(ctx, "tidepool", addr) },
	})
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *office) stop() {
	for _, c := range o.clients {
		c.CloseIdleConnections()
	}
	if err := o.Stop(context.WithoutCancel(o.t.Context())); err != nil {
		o.t.Errorf("stop: %v", err)
	}
}

// publish puts a new image for some platforms under a name such as library/app:1. Without platforms it has no index.
func (o *office) publish(name string, platforms ...string) *origintest.Image {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.images++
	repo, tag, _ := strings.Cut(name, ":")
	layers := []origintest.Layer{{Size: 64, Form: origintest.Raw}}
	img := o.hub.PutImage(repo, tag, origintest.Spec{Seed: o.images, Platforms: platforms, Layers: layers})
	o.indexes[img.Top.Digest.String()] = len(platforms) > 0
	return img
}

// counted returns how many pulls the registry has counted.
func (o *office) counted() (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range o.hub.Requests(origintest.Manifest, origintest.GET) {
		if r.Status == http.StatusOK && !o.indexes[r.Digest.String()] {
			n++
		}
	}
	return n
}

// officeClient is a program at an address. It counts what it gets.
type officeClient struct {
	*office
	http    *http.Client
	agent   string
	headers []string // pairs of name and value, for each request

	tally sync.Mutex
	pulls int // manifests that are no indexes
	gets  int
	bytes int
}

func (o *office) client(address, agent string, headers ...string) *officeClient {
	dial := func(ctx context.Context, _, to string) (net.Conn, error) {
		return o.net.Dial(ctx, address+":40000", to)
	}
	c := &http.Client{Transport: &http.Transport{DialContext: dial, DisableCompression: true, IdleConnTimeout: 50 * time.Second}}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clients = append(o.clients, c)
	return &officeClient{office: o, http: c, agent: agent, headers: headers}
}

// send makes a request to a URL.
func (c *officeClient) send(method, url, body string) (a answered) {
	req, err := http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return answered{err: err}
	}
	req.Header.Set("User-Agent", c.agent)
	for i := 0; i < len(c.headers); i += 2 {
		req.Header.Set(c.headers[i], c.headers[i+1])
	}
	began := time.Now()
	res, err := c.http.Do(req)
	if err != nil {
		return answered{err: err}
	}
	defer res.Body.Close()
	a = answered{status: res.StatusCode, header: res.Header}
	a.body, a.err = io.ReadAll(res.Body)
	a.took = time.Since(began)
	return a
}

// request asks for a manifest, as library/app:1 or library/app:sha256:…, or for a blob.
func (c *officeClient) request(method, kind, name string) answered {
	repo, ref, _ := strings.Cut(name, ":")
	a := c.send(method, "http://10.0.0.1:5000/v2/"+repo+"/"+kind+"/"+ref, "")
	if method == http.MethodGet && a.status == http.StatusOK {
		c.tally.Lock()
		defer c.tally.Unlock()
		c.gets, c.bytes = c.gets+1, c.bytes+len(a.body)
		if a.header.Get("Content-Type") == origintest.OCIManifest {
			c.pulls++
		}
	}
	return a
}

func (c *officeClient) get(name string) answered { return c.request(http.MethodGet, "manifests", name) }
func (c *officeClient) head(name string) answered {
	return c.request(http.MethodHead, "manifests", name)
}

// pull pulls some architectures of a tag, by default amd64, with the requests of the client's program. It returns the tag's digest.
func (c *officeClient) pull(name string, architectures ...string) (digest string, err error) {
	repo, _, _ := strings.Cut(name, ":")
	if c.agent == agentContainerd || c.agent == agentDocker {
		a := c.head(name)
		if a.status != http.StatusOK {
			return "", fmt.Errorf("HEAD %s: %v", name, a)
		}
		name = repo + ":" + a.header.Get("Docker-Content-Digest")
	}
	wanted := cmp.Or(strings.Join(architectures, " "), "amd64")
	for next := []string{name}; len(next) > 0; next = next[1:] {
		a := c.get(next[0])
		type part struct {
			Digest   string
			Platform struct{ Architecture string }
		}
		var doc struct {
			Config            *part
			Manifests, Layers []part
		}
		if a.status != http.StatusOK || json.Unmarshal(a.body, &doc) != nil {
			return "", fmt.Errorf("GET %s: %v: %s", next[0], a, a.body)
		}
		digest = cmp.Or(digest, a.header.Get("Docker-Content-Digest"))
		for _, m := range doc.Manifests {
			if strings.Contains(wanted, m.Platform.Architecture) {
				next = append(next, repo+":"+m.Digest)
			}
		}
		if doc.Config != nil {
			doc.Layers = append(doc.Layers, *doc.Config)
		}
		for _, blob := range doc.Layers {
			if a := c.request(http.MethodGet, "blobs", repo+":"+blob.Digest); a.status != http.StatusOK || a.err != nil {
				return "", fmt.Errorf("blob of %s: %v: %s", name, a, a.body)
			}
		}
	}
	return digest, nil
}
