package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sys/unix"
)

// load is one kind of work: what is done to a server, and what is read off it.
type load struct {
	key   string // what -rows calls it; several loads may share one
	name  string // SIZE is replaced by the size of the large blobs
	fresh bool   // wants a server that has done nothing before but the verified pulls
	ours  bool   // only tidepools take part
	setup
	most    int // repetitions; 0: as many as are asked for
	metrics []metric
	run     func(ctx context.Context, b *bench, s *server) ([]float64, error) // one value a metric
}

// metric is one figure of a load.
type metric struct {
	name, unit string
	digits     int // after the point
}

const (
	stormClients   = 20
	stormPace      = 200_000_000            // bytes per second: a good uplink's single connection
	throughputTime = 700 * time.Millisecond // several whole pulls at least, so that none weighs much
	stoppedClients = 1000
)

var loads = slices.Concat(pullLoads, []load{hotBlob(1, ""), hotBlob(4, ""), hotBlobBehindProxy(), oneTag, churn,
	storm, cold(1), cold(4), cold(1).overTLS(), cold(4).overTLS(), farLayer, farImage, farStorm, stopped, chain, repeats, fullDisk, idle})

func loadKeys() (keys []string) {
	for _, l := range loads {
		if len(keys) == 0 || keys[len(keys)-1] != l.key {
			keys = append(keys, l.key)
		}
	}
	return keys
}

// hotBlob pulls a blob that is held, over and over, on some connections at once. header has further lines for each request.
func hotBlob(conns int, header string) load {
	return load{
		key: "hot", name: "hot SIZE blob, " + english.Plural(conns, "connection", ""),
		metrics: []metric{
			{name: "throughput", unit: "GB/s", digits: 2},
			{name: "server's CPU time", unit: "s/GB", digits: 2},
		},
		run: func(_ context.Context, b *bench, s *server) ([]float64, error) {
			var pulls atomic.Int64
			used, began := cpuTime(s.pid()), time.Now()
			err := together(s, conns, func(_ int, c *conn) error {
				c.extra = header
				for time.Since(began) < throughputTime {
					if _, err := c.get(b.hot.path(), b.hot.size); err != nil {
						return err
					}
					pulls.Add(1)
				}
				return nil
			})
			took, gb := time.Since(began), float64(pulls.Load()*b.hot.size)/1e9
			used = cpuTime(s.pid()) - used
			return []float64{gb / took.Seconds(), used.Seconds() / gb}, err
		},
	}
}

// hotBlobBehindProxy adds the headers of Traefik, with which tidepool's requests take the path through net/http.
func hotBlobBehindProxy() load {
	l := hotBlob(1, "X-Forwarded-For: 10.0.0.7\r\nX-Forwarded-Host: registry.corp\r\nX-Forwarded-Port: 443\r\nX-Forwarded-Proto: https\r\n"+
		"X-Forwarded-Server: traefik\r\nX-Real-Ip: 10.0.0.7\r\n")
	l.name += ", behind a reverse proxy"
	return l
}

// storm is a deployment: many want what nobody has yet.
var storm = load{
	key: "storm", name: "20 clients, one cold SIZE blob at 200 MB/s",
	metrics: []metric{
		{name: "bytes from upstream / size", unit: "x", digits: 3},
		{name: "slowest first byte after upstream's", unit: "ms", digits: 1},
		{name: "total time / one direct pull", unit: "x", digits: 3},
	},
	run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
		all, err := b.coldPull(ctx, s, stormClients, line{pace: stormPace})
		if err != nil {
			return nil, err
		}
		straight := float64(b.size) / stormPace
		return []float64{float64(all.sent) / float64(b.size), ms(all.lag), all.took.Seconds() / straight}, nil
	},
}

// cold is one client's pull of uncached layers, all at once and as fast as the origin sends them. It counts only if they were stored.
// Each sample has a fresh server, so that the layers do not fill the disk.
func cold(layers int) load {
	return load{
		key: "cold", name: english.Plural(layers, "cold SIZE blob", ""), fresh: true,
		metrics: []metric{
			{name: "throughput", unit: "MB/s"},
			{name: "server's CPU time until stored", unit: "s/GB", digits: 2},
			{name: "bytes from upstream / size", unit: "x", digits: 2},
		},
		run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
			img, err := b.origin.publish(slices.Repeat([]int64{b.size}, layers)...)
			if err != nil {
				return nil, err
			}
			defer b.origin.drop(img...)
			unix.Sync()
			if !b.untouched { // a virtual machine may get its free memory from the host, which takes longer than all else
				if err := useFreeMemory(); err != nil {
					return nil, err
				}
			}
			before := cpuTime(s.pid())
			began := time.Now()
			err = s.pullLarge(ctx, img)
			took := time.Since(began)
			used := restingCPU(ctx, s.pid()) - before
			b.stopProfile()
			var fetched float64
			for _, layer := range img {
				fetched += float64(layer.sent.Load())
				err = cmp.Or(err, b.kept(ctx, s, layer))
			}
			size := float64(layers) * float64(b.size)
			return []float64{size / took.Seconds() / 1e6, used.Seconds() / size * 1e9, fetched / size}, err
		},
	}
}

// pullLarge is pull with a client that discards the layers inside the kernel, unless it has to decrypt them.
func (s *server) pullLarge(ctx context.Context, img image) error {
	if s.tls {
		return s.pull(ctx, img)
	}
	if err := s.resolve(ctx, img); err != nil {
		return err
	}
	return together(s, len(img), func(i int, c *conn) error {
		_, err := c.get(img[i].path(), img[i].size)
		return err
	})
}

// pull is how clients fared with a blob that their server had not seen before.
type pull struct {
	sent int64         // bytes that the origin sent
	lag  time.Duration // from the origin's first byte to the last client's first
	took time.Duration // until the last client had its last byte
}

// coldPull gives the origin a new image of one layer and lets clients pull it at once.
func (b *bench) coldPull(ctx context.Context, s *server, clients int, by line) (pull, error) {
	what, err := b.origin.add(b.size, by)
	if err != nil {
		return pull{}, err
	}
	defer b.origin.drop(what)
	layers := []*blob{what}
	b.origin.tag(tagOf(layers), manifestOf(what))
	unix.Sync() // nobody is to pay for what another left to be written
	times := make([]timing, clients)
	began := time.Now()
	err = together(s, clients, func(i int, c *conn) error {
		err := c.manifest(layers)
		if err == nil {
			times[i], err = c.get(what.path(), what.size)
		}
		return err
	})
	if err != nil {
		return pull{}, err
	}
	p := pull{sent: what.sent.Load()}
	first := b.origin.start.Add(time.Duration(what.first.Load()))
	for _, t := range times {
		p.lag = max(p.lag, t.first.Sub(first))
		p.took = max(p.took, t.last.Sub(began))
	}
	return p, b.kept(ctx, s, what)
}

// kept waits until what is served without the origin. Some fetch it once more to keep it: ten seconds are enough.
func (b *bench) kept(ctx context.Context, s *server, what *blob) error {
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); {
		before := what.gets.Load()
		if err := verify(ctx, s, what.path(), what.digest); err != nil {
			return err
		}
		if what.gets.Load() == before {
			return nil
		}
	}
	return errors.New("it did not keep the blob")
}

// together dials n connections, and only then lets each do its work, all at once.
func together(s *server, n int, work func(i int, c *conn) error) error {
	conns, err := connect(s, n)
	defer hangUp(conns)
	if err != nil {
		return err
	}
	return atOnce(conns, work)
}

// connect dials n connections, each from an address of its own, as clients have; those that it returns are to be
// closed, also with an error.
func connect(s *server, n int) (conns []*conn, err error) {
	for i := range n {
		c, err := dial(s.listen, nodeAddress(i))
		if err != nil {
			return conns, err
		}
		conns = append(conns, c)
	}
	return conns, nil
}

func nodeAddress(i int) net.IP { return net.IPv4(127, 1, byte(i/250), byte(1+i%250)) }

func hangUp(conns []*conn) {
	for _, c := range conns {
		c.close()
	}
}

func atOnce(conns []*conn, work func(i int, c *conn) error) error {
	errs := make([]error, len(conns))
	var wg sync.WaitGroup
	for i, c := range conns {
		wg.Go(func() { errs[i] = work(i, c) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (l load) title(b *bench) string {
	return strings.ReplaceAll(l.name, "SIZE", fmt.Sprintf("%d MiB", b.size>>20))
}

func (l load) reps(b *bench) int {
	if l.most > 0 {
		return min(b.reps, l.most)
	}
	return b.reps
}

func (l load) results(b *bench) (all []*result) {
	for _, m := range l.metrics {
		all = append(all, &result{Load: l.title(b), metric: m, Metric: m.name, Unit: m.unit,
			Samples: map[string][]float64{}, Failed: map[string]string{}})
	}
	return all
}

func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
