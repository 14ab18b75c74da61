package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	hitClients    = 64
	smallBlobSize = 8 << 10
)

var hitMetrics = []metric{
	{name: "rate", unit: "requests/s"},
	{name: "server's CPU time", unit: "µs/request", digits: 1},
}

// oneTag repeats the cheapest request, on a full and aged cache, without TLS or tokens.
var oneTag = load{
	key: "hits", name: "one tag, without TLS or tokens", aged: true, metrics: hitMetrics,
	run: func(_ context.Context, b *bench, s *server) ([]float64, error) {
		return b.repeat(s, []string{b.manifestByName()})
	},
}

// repeat has many nodes request manifests in turn on kept connections, and returns the values of hitMetrics.
func (b *bench) repeat(s *server, paths []string) ([]float64, error) {
	var lines strings.Builder
	_ = header(s.login).Write(&lines) // a builder does not fail
	return b.rate(s, realClient{header: lines.String()}, hitClients, time.Microsecond, func(n *node, turn int) error {
		return n.fetch(step{http.MethodGet, paths[turn%len(paths)], manifestSize})
	})
}

// skipResponse reads a 200 response with the given Content-Length line. net/http's client would use more CPU than the server under test.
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
