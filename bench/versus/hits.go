package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	hitClients    = 64
	smallBlobSize = 8 << 10
)

// hit is a request for small cached content.
type hit struct {
	name, method string
	path         func(*bench) string
	size         int
}

var hits = []hit{
	{"1 KiB manifest by digest", http.MethodGet, (*bench).manifestPath, manifestSize},
	{"1 KiB manifest by tag", http.MethodGet, (*bench).manifestByName, manifestSize},
	{"tag by HEAD", http.MethodHead, (*bench).manifestByName, manifestSize},
	{"8 KiB blob", http.MethodGet, func(b *bench) string { return b.small.path() }, smallBlobSize},
}

var hitMetrics = []metric{
	{name: "rate", unit: "requests/s"},
	{name: "server's CPU time", unit: "µs/request", digits: 1},
}

// hitLoads repeats each hit from many nodes, on a full and aged cache.
func hitLoads(tls bool) (all []load) {
	for _, h := range hits {
		l := load{key: "hits", name: "hot " + h.name, setup: setup{aged: true}, run: h.run, metrics: hitMetrics}
		all = append(all, l.overTLS(tls))
	}
	return all
}

func (h hit) run(_ context.Context, b *bench, s *server) ([]float64, error) {
	return b.repeat(s, h.method, []string{h.path(b)}, h.size)
}

// repeat has many nodes request paths in turn, and returns the values of hitMetrics. All paths have content of the given size.
func (b *bench) repeat(s *server, method string, paths []string, size int) ([]float64, error) {
	var conns []net.Conn
	for i := range hitClients {
		c, err := s.dialFrom(nodeAddress(i))
		if err != nil {
			return nil, err
		}
		defer c.Close()
		conns = append(conns, c)
	}
	var requests [][]byte
	for _, path := range paths {
		requests = append(requests, requestText(method, s.listen, path, s.login))
	}
	length := fmt.Appendf(nil, "Content-Length: %d\r\n", size)
	body := size
	if method == http.MethodHead {
		body = 0
	}
	var sent atomic.Int64
	var g errgroup.Group
	used := cpuTime(s.pid())
	began := time.Now()
	for _, c := range conns {
		g.Go(func() error {
			in := bufio.NewReaderSize(c, 2*smallBlobSize)
			err := c.SetDeadline(began.Add(b.duration + patience))
			for err == nil && time.Since(began) < b.duration {
				if _, err = c.Write(requests[sent.Add(1)%int64(len(requests))]); err == nil {
					err = skipResponse(in, length, body)
				}
			}
			return err
		})
	}
	err := g.Wait()
	n := float64(sent.Load())
	rate := n / time.Since(began).Seconds()
	return []float64{rate, (cpuTime(s.pid()) - used).Seconds() / n * 1e6}, err
}

// skipResponse reads a 200 response with the given Content-Length line. net/http's client would use more CPU than the server under
// test, and wrk cannot read the response to a HEAD.
func skipResponse(in *bufio.Reader, length []byte, body int) error {
	line, err := in.ReadSlice('\n')
	if err == nil && !bytes.HasPrefix(line, []byte("HTTP/1.1 200 ")) {
		return fmt.Errorf("got %q, want status 200", line)
	}
	hasLength := false
	for err == nil && len(line) > len("\r\n") {
		line, err = in.ReadSlice('\n')
		hasLength = hasLength || bytes.Equal(line, length)
	}
	switch {
	case err != nil:
		return err
	case !hasLength:
		return fmt.Errorf("the response lacks %q", length)
	}
	if _, err = in.Discard(body); err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
