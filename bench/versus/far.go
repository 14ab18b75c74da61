package main

import (
	"context"
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// far is a registry in another region: each connection is slow, though the network has room for several.
var far = line{pace: 20_000_000, away: 80 * time.Millisecond}

// farReps is enough, because the registry's pace decides and not the machine.
const farReps = 3

var (
	farLayer = farLoad("a cold layer of 256 MiB", "layer", 1, 256<<20)
	farImage = farLoad("a cold image of 6 layers of 64 MiB, 3 at a time", "image", 1,
		64<<20, 64<<20, 64<<20, 64<<20, 64<<20, 64<<20)
	farStorm = farLoad("20 clients, a cold layer of 100 MiB", "far-storm", stormClients, 100<<20)
)

// layersAtOnce is how many layers docker and containerd pull at a time.
const layersAtOnce = 3

// farLoad pulls layers that nobody has yet from a registry far away, and compares the time with that of one client that
// pulls them straight from the registry.
func farLoad(name, key string, clients int, sizes ...int64) load {
	return load{
		key: key, name: name + ", registry 80 ms away with 20 MB/s per connection", most: farReps,
		metrics: []metric{
			{name: "time / direct pull", unit: "x", digits: 3},
			{name: "bytes from the registry / size", unit: "x", digits: 3},
			{name: "requests to the registry"},
		},
		run: func(ctx context.Context, b *bench, s *server) ([]float64, error) {
			var all, sent, gets int64
			var layers []*blob
			for _, size := range sizes {
				l, err := b.origin.add(size, far)
				if err != nil {
					return nil, err
				}
				defer b.origin.drop(l)
				layers, all = append(layers, l), all+size
			}
			b.origin.tag(tagOf(layers), manifestOf(layers...))
			unix.Sync()
			if b.straight[key] == 0 { // it is always the same, as the registry's pace decides
				took, err := pullImage(&server{listen: b.origin.addr}, layers, 1)
				if err != nil {
					return nil, err
				}
				b.straight[key] = took
				for _, l := range layers {
					l.sent.Store(0)
					l.gets.Store(0)
				}
			}
			took, err := pullImage(s, layers, clients)
			for _, l := range layers {
				sent, gets = sent+l.sent.Load(), gets+l.gets.Load()
			}
			return []float64{took.Seconds() / b.straight[key].Seconds(), float64(sent) / float64(all), float64(gets)}, err
		},
	}
}

// pullImage lets each client pull a manifest and its layers, and returns how long that took.
func pullImage(s *server, layers []*blob, clients int) (time.Duration, error) {
	began := time.Now()
	errs := make(chan error, clients)
	for i := range clients {
		go func() { errs <- pullAs(s, net.IPv4(127, 1, 0, byte(1+i)), layers) }()
	}
	var err error
	for range clients {
		err = errors.Join(err, <-errs)
	}
	return time.Since(began), err
}

// tagOf returns a tag that no other image has.
func tagOf(layers []*blob) string { return "far-" + layers[0].digest[len("sha256:"):][:12] }

// manifest asks for the manifest of an image by its tag.
func (c *conn) manifest(layers []*blob) error {
	_, err := c.get(repo+"/manifests/"+tagOf(layers), int64(len(manifestOf(layers...))))
	return err
}

// pullAs pulls as the client with an address.
func pullAs(s *server, from net.IP, layers []*blob) error {
	var conns []*conn
	defer func() { hangUp(conns) }()
	for i := range min(layersAtOnce, len(layers)) {
		c, err := dial(s.listen, from)
		if err != nil {
			return err
		}
		conns = append(conns, c)
		if i > 0 {
			continue
		}
		if err := c.manifest(layers); err != nil { // zot closes other connections meanwhile
			return err
		}
	}
	next := make(chan *blob, len(layers))
	for _, l := range layers {
		next <- l
	}
	close(next)
	return atOnce(conns, func(_ int, c *conn) error {
		for l := range next {
			if _, err := c.get(l.path(), l.size); err != nil {
				return err
			}
		}
		return nil
	})
}
