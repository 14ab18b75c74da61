package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// origin is a registry with the blobs that are pulled for the first time.
type origin struct {
	*origintest.Server
	registry *origintest.Origin
	last     int
}

func newOrigin() (o *origin, err error) {
	o = &origin{registry: origintest.New(), last: int(time.Now().UnixMicro())} // no server has these, also if its data is used again
	o.Server, err = origintest.Listen(o.registry, nil)
	return o, err
}

func pathOf(data []byte) string { return "/v2/" + repo + "/blobs/" + content.Sum(data).String() }

// add adds n new blobs and returns their paths.
func (o *origin) add(n int) (paths []string) {
	o.registry.Forget() // the log of requests would only grow
	for range n {
		o.last++
		paths = append(paths, pathOf(blob(o.last)))
		o.registry.PutBlob(repo, origintest.Bytes(blob(o.last)))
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
