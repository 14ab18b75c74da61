package e2e

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// breakingLine is an update for 20 clients at a site, over a line of 10 Mbit/s.
type breakingLine struct {
	*testing.T
	origintest.Line
	old, img     *origintest.Image
	centre, site []*tidepool
	busy         atomic.Bool // the site is told that its deltas are being made
	clients      sync.WaitGroup
	starting     sync.RWMutex // locked while servers start: members that have not met yet each fetch for themselves
}

// Rates of the line, in bytes per second.
const (
	tenMbit = 10e6 / 8
	trickle = 30_000
)

func newBreakingLine(t *testing.T, members int, old, img *origintest.Image) *breakingLine {
	o, b := origintest.New(), &breakingLine{T: t, old: old, img: img}
	o.Put("library/app", "1.3", old)
	o.Put("library/app", "1.4", img)
	b.centre = endOfLine(t, members, origintest.Serve(t, o).URL)
	var fronts []*tidepool
	for _, p := range b.centre {
		fronts = append(fronts, &tidepool{addr: b.front(p)})
	}
	b.site = endOfLine(t, members, "http://"+slowLine(t, &b.Line, fronts))
	b.Rate.Store(10e6) // slow too: the site remembers what it has measured
	must(t, pullUpdate(t.Context(), b.site[0].addr, "1.3", old))
	b.Bytes.Store(0)
	t.Cleanup(b.clients.Wait)
	return b
}

// front returns the address of a proxy for a member of the centre.
func (b *breakingLine) front(p *tidepool) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: p.addr})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b.busy.Load() && strings.HasSuffix(r.URL.Path, "/delta") {
			w.WriteHeader(http.StatusAccepted)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	b.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// startClients lets each client pull until it has the image.
func (b *breakingLine) startClients() {
	for n := range 20 {
		b.clients.Go(func() {
			for tries := 0; ; tries++ {
				b.starting.RLock()
				addr := b.site[n%len(b.site)].addr
				b.starting.RUnlock()
				err := pullUpdate(b.Context(), addr, "1.4", b.img)
				if err == nil {
					return
				}
				if system.Sleep(b.Context(), time.Second) != nil || tries == 200 {
					b.Errorf("client %d: %v", n, err)
					return
				}
			}
		})
	}
}

// kill returns a fault: all servers are killed, and started again.
func (b *breakingLine) kill(servers []*tidepool) func() {
	return func() {
		b.starting.Lock()
		defer b.starting.Unlock()
		for _, p := range servers {
			p.Kill()
		}
		b.Cut() // otherwise the site keeps reading from socket buffers, and does not notice that the central cache is down
		for _, p := range servers {
			p.launch()
		}
		for _, p := range servers {
			p.await(b.T, "tidepool is ready", func() bool { return programtest.Ready(p.admin) })
		}
		awaitAllMembers(b.T, servers)
	}
}

// afterEach lets each fault happen when the line has carried so many more bytes. During a fault the line only trickles, so that the
// update cannot finish while servers restart, before the remaining faults.
func (b *breakingLine) afterEach(bytes int64, faults ...func()) {
	for _, fault := range faults {
		next := b.Bytes.Load() + bytes
		eventually(b.T, "the line carries more", func() bool { return b.Bytes.Load() > next })
		rate := b.Rate.Swap(trickle)
		fault()
		b.Rate.Store(rate)
	}
}

// hasDeltas reports whether the centre has made the delta of each layer.
func (b *breakingLine) hasDeltas() bool {
	for i, layer := range b.img.Variants[0].Layers {
		from := b.old.Variants[0].Layers[i].Digest
		res, err := http.Head(fmt.Sprintf("http://%s/v2/library/app/blobs/%s/delta?wait=1&from=%s", b.centre[0].addr, layer.Digest, from))
		if err != nil || res.Body.Close() != nil || res.StatusCode != http.StatusOK {
			return false
		}
	}
	return true
}

// carriesAtMost waits for the clients, and compares the bytes on the line with those of the image.
func (b *breakingLine) carriesAtMost(most float64) {
	b.clients.Wait()
	percent := 100 * float64(b.Bytes.Load()) / float64(b.img.Size())
	b.Logf("the line carried %.1f %% of the image's %d bytes", percent, b.img.Size())
	if percent > most {
		b.Errorf("want %v %% at most", most)
	}
}

// TestUpdateOverBreakingLine cuts the line five times, and kills either end.
func TestUpdateOverBreakingLine(t *testing.T) {
	testenv.NeedsLong(t)
	old, img := update(2, 24<<20, 10<<20)
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members, " at either end, deltas early"), func(t *testing.T) {
			b := newBreakingLine(t, members, old, img)
			b.Rate.Store(trickle) // until the deltas are made, however busy this machine is
			b.startClients()
			b.afterEach(30_000, b.Cut, b.kill(b.centre), b.Cut)
			eventually(t, "the deltas are made", b.hasDeltas)
			b.Rate.Store(tenMbit)
			b.afterEach(img.Size()/25, b.Cut, b.kill(b.site), b.Cut, b.kill(b.centre), b.Cut)
			b.carriesAtMost(60)
		})
		t.Run(fmt.Sprint(members, " at either end, deltas too late"), func(t *testing.T) {
			b := newBreakingLine(t, members, old, img)
			b.Rate.Store(tenMbit)
			b.busy.Store(true)
			b.startClients()
			b.afterEach(img.Size()/12, b.Cut, b.kill(b.centre), b.Cut, b.kill(b.site), b.Cut, b.Cut, b.Cut)
			b.busy.Store(false)
			b.carriesAtMost(105)
		})
	}
}
