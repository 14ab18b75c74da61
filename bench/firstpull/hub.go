//go:build linux

package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The mock has Docker Hub's names, because tidepool checks the visibility of repositories only at the registries that it knows.
const (
	registryHost = "registry-1.docker.io"
	tokenHost    = "auth.docker.io"
	cdnHost      = "production.cloudflare.docker.com"

	accountName, accountPassword = "ann", "password"

	// tokenLife is what clients are told. It is the shortest that tidepool accepts, so that a token can expire within a run.
	tokenLife = 30 * time.Second
)

// addresses are reserved for documentation. Private ones would not do, because some caches refuse redirects to those.
var addresses = map[string]netip.Addr{
	registryHost: netip.MustParseAddr("203.0.113.2"),
	tokenHost:    netip.MustParseAddr("203.0.113.4"),
	cdnHost:      netip.MustParseAddr("203.0.113.6"),
}

// shapes are the sizes of the layers of some images, in kilobytes.
var shapes = map[string][]int64{
	"alpine": {3_700},
	"nginx":  {3_700, 1_800, 1, 1, 1, 1, 1, 15_500},
	"python": {29_000, 1_300, 12_500, 1},
	"node":   {3_700, 50_000, 1_300, 1},
	"layers": {300, 40, 900, 5, 2_000, 1, 100, 600, 20, 1, 3_000, 200, 1, 700, 8_000, 10, 1, 400},
	"large":  {256 << 10},
}

const hostPlatform = "linux/" + runtime.GOARCH

// otherPlatforms make an index as long as that of an official image, which has an attestation for each of eight platforms.
var otherPlatforms = append([]string{"linux/arm/v5", "linux/arm/v6", "linux/mips64le", "linux/loong64", "linux/ppc64le", "linux/riscv64",
	"linux/s390x"}, slices.Repeat([]string{"unknown/unknown"}, 8)...)

// hub is the registry, its token server and its CDN, behind the link.
type hub struct {
	*origintest.Origin
	link   *link
	ca     *origintest.CA
	server *http.Server

	mu          sync.Mutex
	connections map[net.Conn]bool
	arrivals    []arrival
	images      uint64
}

// arrival is a request, and the round trip that its response completes.
type arrival struct {
	roundTrip int
	at        time.Time
	*http.Request
}

func startHub(o options) (_ *hub, err error) {
	h := &hub{Origin: origintest.New(), connections: map[net.Conn]bool{}}
	h.RequireToken(origintest.TokenServer{Realm: "https://" + tokenHost + "/token", Service: "registry.docker.io",
		Answer: func(token map[string]any) { token["expires_in"] = tokenLife.Seconds() }})
	h.Account(accountName, accountPassword)
	h.RedirectBlobs("https://"+cdnHost, time.Hour)
	h.Pace(o.connectionMBs * 1e6)
	h.When(origintest.Token).Delay(30 * time.Millisecond)
	h.When(origintest.Manifest).Delay(20 * time.Millisecond)
	h.When(origintest.Blob).Delay(20 * time.Millisecond)
	h.When(origintest.CDN).Delay(10 * time.Millisecond)
	if h.ca, err = origintest.NewCA(); err != nil {
		return nil, err
	}
	certificate, err := h.ca.Issue(time.Now().Add(24*time.Hour), registryHost, tokenHost, cdnHost)
	if err != nil {
		return nil, err
	}
	h.link, err = openLink(o.megabits, map[netip.Addr]time.Duration{
		addresses[registryHost]: o.roundTrip, addresses[tokenHost]: o.roundTrip, addresses[cdnHost]: cmp.Or(o.cdnRoundTrip, o.roundTrip),
	})
	if err != nil {
		return nil, err
	}
	h.server = h.Server()
	h.server.Handler, h.server.ConnState = http.HandlerFunc(h.serve), h.track
	h.server.TLSConfig = &tls.Config{Certificates: []tls.Certificate{certificate}}
	h.server.Protocols = new(http.Protocols)
	h.server.Protocols.SetHTTP1(true)
	h.server.Protocols.SetHTTP2(!o.isHTTP1)
	l, err := listen(o.congestion)
	if err != nil {
		h.link.close()
		return nil, err
	}
	go func() { _ = h.server.ServeTLS(l, "", "") }() // it ends with close
	return h, nil
}

func listen(congestion string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) (err error) {
		failed := socket.Control(func(fd uintptr) {
			err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, congestion)
		})
		if err != nil {
			err = fmt.Errorf("the kernel has no congestion control %s, so select another with -tcp: %w", congestion, err)
		}
		return errors.Join(failed, err)
	}}
	config.SetMultipathTCP(false)
	return config.Listen(context.Background(), "tcp4", fmt.Sprint(":", serverPort))
}

func (h *hub) close() {
	_ = h.server.Close()
	h.link.close()
}

func (h *hub) serve(w http.ResponseWriter, r *http.Request) {
	peer, _ := netip.ParseAddrPort(r.RemoteAddr) // net/http has formatted it
	h.mu.Lock()
	h.arrivals = append(h.arrivals, arrival{h.link.recordRequest(peer), time.Now(), r})
	h.mu.Unlock()
	h.ServeHTTP(w, r)
}

func (h *hub) track(c net.Conn, state http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.connections[c] = true; state == http.StateClosed {
		delete(h.connections, c)
	}
}

// hangUp closes all connections, as servers do after an idle minute.
func (h *hub) hangUp() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.connections {
		_ = c.Close()
	}
}

// reset forgets all requests and counts.
func (h *hub) reset() {
	h.link.reset()
	h.Forget()
	h.mu.Lock()
	defer h.mu.Unlock()
	h.arrivals = nil
}

func (h *hub) arrived() []arrival {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.arrivals
}

// image is what a tag names for this host's platform.
type image struct {
	*origintest.Image
	repo, tag string
}

// publish makes up an image whose layers nobody has. With an empty repo, it gets a new repository.
func (h *hub) publish(repo string, shape []int64) image {
	h.mu.Lock()
	h.images++
	seed := h.images
	h.mu.Unlock()
	img := image{repo: cmp.Or(repo, fmt.Sprint("team/app", seed)), tag: "1"}
	spec := origintest.Spec{Seed: seed, Platforms: []string{hostPlatform}}
	for _, kilobytes := range shape {
		spec.Layers = append(spec.Layers, origintest.Layer{Size: kilobytes * 1000})
	}
	img.Image = h.PutImage(img.repo, "", spec)
	others := h.PutImage(img.repo, "", origintest.Spec{Seed: seed + 1<<20, Platforms: otherPlatforms})
	var own, index struct {
		SchemaVersion int                     `json:"schemaVersion"`
		MediaType     string                  `json:"mediaType"`
		Manifests     []origintest.Descriptor `json:"manifests"`
	}
	_ = json.Unmarshal(img.Top.Content.Bytes(), &own) // origintest has just encoded both
	_ = json.Unmarshal(others.Top.Content.Bytes(), &index)
	index.Manifests = append(own.Manifests, index.Manifests...)
	text, _ := json.MarshalIndent(index, "", "  ")
	h.PutManifest(img.repo, img.tag, origintest.OCIIndex, origintest.Bytes(text))
	return img
}

// withdraw frees the memory of an image's blobs.
func (h *hub) withdraw(img image) {
	for _, blob := range img.Blobs {
		h.Delete(img.repo, blob.Digest)
	}
}

func (img image) largestLayer() (d content.Digest) {
	var size int64
	for _, layer := range img.Variants[0].Layers {
		if layer.Size > size {
			d, size = layer.Digest, layer.Size
		}
	}
	return d
}

// beginningOf returns the round trip in which the CDN began to send a blob, or 0. A probe for one byte does not count.
func (h *hub) beginningOf(blob content.Digest) int {
	for _, a := range h.arrived() {
		isForBlob := a.Host == cdnHost && a.Method == http.MethodGet && strings.HasSuffix(a.URL.Path, blob.String())
		if isForBlob && a.Header.Get("Range") != "bytes=0-0" {
			return a.roundTrip
		}
	}
	return 0
}

// countedPulls counts as Docker's manual does: GET requests for an image's manifest, but not for its index.
func (h *hub) countedPulls(img image) int {
	isServed := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK })
	return h.Count(origintest.GET, origintest.Manifest, origintest.Of(img.Variants[0].Manifest.Digest), isServed)
}
