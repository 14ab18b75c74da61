package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
)

// origin is a registry with the blobs that are pulled for the first time.
type origin struct {
	*httptest.Server
	blobs sync.Map // content by path
	last  int
}

func newOrigin() *origin {
	o := &origin{last: int(time.Now().UnixMicro())} // no server has these, also if its data is used again
	o.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		data, ok := o.blobs.Load(r.URL.Path)
		if !ok {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Length", strconv.Itoa(len(data.([]byte))))
		if r.Method == http.MethodGet {
			_, _ = w.Write(data.([]byte)) // the client sees that it is incomplete
		}
	}))
	return o
}

func pathOf(data []byte) string { return "/v2/" + repo + "/blobs/" + content.Sum(data).String() }

// add adds n new blobs and returns their paths.
func (o *origin) add(n int) (paths []string) {
	for range n {
		o.last++
		paths = append(paths, pathOf(blob(o.last)))
		o.blobs.Store(paths[len(paths)-1], blob(o.last))
	}
	return paths
}

// site is a data directory and the server that runs on it.
type site struct {
	*figures
	netns.Tidepool
	origin *origin
}

// Without scrub, a server is idle once it knows its blobs.
const config = `
scrub: off
well_known: false
default_upstream: many.test
upstreams: {many.test: {endpoints: ["%s"]}}
`

// start starts the process and returns after its first answer.
func (s *site) start(ctx context.Context, env ...string) (took time.Duration, err error) {
	return s.Start(ctx, fmt.Sprintf(config, s.origin.URL), pathOf(blob(few/2)), env)
}

// get requests a blob.
func (s *site) get(ctx context.Context, path string) error {
	return s.Send(ctx, http.MethodGet, path, nil, http.StatusOK)
}

// scanned reports whether the server knows all its blobs.
func (s *site) scanned() (bool, error) {
	all, err := programtest.Metrics(s.Admin)
	return all["tidepool_disk_scanned"] == 1, err
}
