// Outage runs a month of a small fleet through several caches, lets the registry fail in several ways, and counts the images that a new
// node still gets.
//
//	go run ./bench/outage [-tidepool BINARY] [-registry BINARY] [-seed N]
//
// The month takes seconds: each cache revalidates a tag after one second, and is otherwise configured by default. The whole run takes about
// a quarter of an hour, mostly waiting for pulls to time out. It needs Linux, nginx, distribution and zot.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// incident is a way in which the registry fails.
type incident struct {
	name        string
	begin       func(*origintest.Origin) // nil: the network drops the registry's packets
	storedWhole bool                     // an empty node has pulled every image through the cache just before
}

func failWith(status int) func(*origintest.Origin) {
	return func(o *origintest.Origin) { o.When().Status(status) }
}

var incidents = []incident{
	{name: "503", begin: failWith(503)},
	{name: "503, images stored whole (control)", begin: failWith(503), storedWhole: true},
	{name: "dropped packets"},
	{name: "reset", begin: func(o *origintest.Origin) { o.When().Drop() }},
	{name: "429 for pulls", begin: func(o *origintest.Origin) { o.When(origintest.Manifest, origintest.GET).Status(429) }},
	{name: "blobs 503", begin: func(o *origintest.Origin) { o.When(origintest.Blob).Status(503) }},
	{name: "401", begin: func(o *origintest.Origin) { o.When().Unauthorized() }},
	{name: "403", begin: failWith(403)},
	{name: "404", begin: failWith(404)},
}

type options struct {
	tidepool, registry string
	seed               uint64
}

func main() {
	var o options
	flag.StringVar(&o.tidepool, "tidepool", "", "the tidepool binary (default: build this tree)")
	flag.StringVar(&o.registry, "registry", "docker-registry", "distribution's binary")
	flag.Uint64Var(&o.seed, "seed", 1, "selects what happens in the month")
	only := flag.String("only", "", "run only the caches whose names contain this")
	flag.Parse()
	rig.RunOnHost("outage", func(ctx context.Context, dir string) error { return run(ctx, o, dir, *only) })
}

func run(ctx context.Context, o options, dir, only string) error {
	if o.tidepool == "" {
		o.tidepool = filepath.Join(dir, "tidepool")
		if err := programtest.Build(ctx, o.tidepool); err != nil {
			return err
		}
	}
	columns := []string{fmt.Sprintf("images that a new node gets, of %d (and the slowest pull later on)", workloads)}
	for _, x := range incidents {
		columns = append(columns, x.name)
	}
	table := rig.NewTable(os.Stdout, append(columns, "upstream GETs in the month: manifests, blobs")...)
	for _, c := range contestants {
		if !strings.Contains(c.name, only) {
			continue
		}
		results := make([]result, len(incidents))
		var trials errgroup.Group
		for i, x := range incidents { // each has a cache and a month of its own, because an outage may do lasting damage
			trials.Go(func() (err error) {
				results[i], err = trial(ctx, o, dir, c, x)
				return err
			})
		}
		if err := trials.Wait(); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		cells := []string{c.name}
		for _, r := range results {
			cells = append(cells, fmt.Sprintf("%d (%v)", r.pulled, r.slowest.Round(time.Millisecond)))
		}
		table.Row(append(cells, fmt.Sprintf("%d, %d", results[0].manifests, results[0].blobs))...)
	}
	return nil
}

type result struct {
	pulled, manifests, blobs int
	slowest                  time.Duration // of the pulls once the cache has had time to notice the incident
}

// quietTime is longer than tidepool waits before it completes an image.
const quietTime = 25 * time.Second

func trial(ctx context.Context, o options, parent string, c contestant, x incident) (r result, err error) {
	origin := origintest.New()
	var plainTCP net.ListenConfig
	plainTCP.SetMultipathTCP(false) // such a socket takes no filter
	socket, err := plainTCP.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return r, err
	}
	link := &lossyListener{Listener: socket}
	registry := origin.Server()
	go func() { _ = registry.Serve(link) }() // until it is closed
	defer registry.Close()
	s := &site{options: o, origin: origin, upstream: socket.Addr().String(), stop: func() {}}
	if s.dir, err = os.MkdirTemp(parent, "site"); err != nil {
		return r, err
	}
	defer func() { s.stop() }()
	if err := c.start(ctx, s); err != nil {
		return r, err
	}
	f := newFleet(origin, s.addresses, o.seed)
	if err := f.liveMonth(ctx); err != nil {
		return r, err
	}
	if x.storedWhole && f.pullOnNewNode(ctx) != workloads {
		return r, errors.New("a pull fails while the registry works")
	}
	if err := system.Sleep(ctx, quietTime); err != nil {
		return r, err
	}
	isSent := origintest.Where(func(r *origintest.Request) bool { return r.Status/100 == 2 })
	r.manifests, r.blobs = origin.Count(origintest.Manifest, origintest.GET, isSent), origin.Count(origintest.Blob, origintest.GET, isSent)
	if x.begin != nil {
		x.begin(origin)
	} else if err := link.dropPackets(); err != nil {
		return r, err
	}
	r.pulled = f.pullOnNewNode(ctx)
	if err := system.Sleep(ctx, quietTime); err != nil {
		return r, err
	}
	r.slowest = f.slowestPull(ctx)
	return r, ctx.Err()
}
