package main

import (
	"context"
	"net/http"
	"os"
	"os/exec"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// server is a running registry.
type server struct {
	name    string
	repo    string // to push to
	process *programtest.Process
	client  *rig.Client
}

func newServer(name, repo, addr string, p *programtest.Process) *server {
	return &server{name, repo, p, &rig.Client{URL: "http://" + addr, Header: http.Header{"Accept": {rig.AcceptOCI}}, SkipDigests: true}}
}

func (s *server) stop() { _ = s.process.Stop() } // distribution exits with the signal, which counts as an error

// startTidepool starts a tidepool with an empty disk.
func startTidepool(ctx context.Context, o options, name, config string) (*server, error) {
	dir, err := os.MkdirTemp(o.Dir, "tidepool-")
	if err != nil {
		return nil, err
	}
	s := rig.NewServer(o.Binary, dir, "--hosted", "apps.test", "--log-level", "warn")
	s.Config = config
	err = s.Start(ctx)
	return newServer(name, "apps.test/app", s.Listen, s.Process), err
}

// startDistribution starts distribution with this value of the key "storage".
func startDistribution(ctx context.Context, o options, name, storage string) (*server, error) {
	addr, p, err := rig.Rival{Dir: o.Dir}.Start(ctx, func(r rig.Rival) (*exec.Cmd, error) { return r.Distribution(o.registry, storage) })
	return newServer(name, "app", addr, p), err
}
