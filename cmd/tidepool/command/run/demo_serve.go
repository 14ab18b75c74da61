package run

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// sampleConfig trusts loopback as a proxy, so that the sample clients can claim addresses in the named networks.
const sampleConfig = `
access: {trusted_proxies: [127.0.0.1]}
networks: {production: [10.20.0.0/16], ci: [10.30.0.0/16], office: [192.168.10.0/24]}
uplink: {price: 0.09}
tags: [{match: "**", fresh: never}]
admit: {rules: [{on: docker.io/library/node, age: 3d}]}
upstreams: {` + sampleRegistry + `: {type: hosted}}
`

// samplePullEvery is the pause between the pulls that keep the sample site busy.
const samplePullEvery = 10 * time.Second

// sampleSite is a server with generated registries and clients, for tidepool demo --serve.
type sampleSite struct {
	dir        string
	registries map[string]*origintest.Origin
	upstreams  []string // as values of --upstream
	server     *server.Server
	inUse      []sampleTag // what clients keep pulling
	random     *rand.Rand
}

// serveDemo runs a sample site until ctx ends.
func serveDemo(ctx context.Context, out io.Writer, inJSON bool) error {
	dir, err := os.MkdirTemp("", "tidepool-demo-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	s := &sampleSite{dir: dir, registries: map[string]*origintest.Origin{}, random: rand.New(rand.NewPCG(1, 1))}
	for _, name := range []string{"docker.io", "ghcr.io", "quay.io", "registry.k8s.io"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		s.registries[name], s.upstreams = origintest.New(), append(s.upstreams, name+"=http://"+l.Addr().String())
		registry := s.registries[name].Server()
		defer registry.Close()
		go func() { _ = registry.Serve(l) }() // if it fails, so do the pulls
	}
	if err = s.fill(ctx); err == nil {
		err = s.announce(out, inJSON)
	}
	if err == nil {
		s.keepBusy(ctx)
	}
	if ctx.Err() != nil { // the usual way to end it
		err = nil
	}
	return errors.Join(err, s.stop(ctx))
}

// restart runs the server with its clock set back, so that what happens next lies in the past.
func (s *sampleSite) restart(ctx context.Context, ago time.Duration) error {
	if err := s.stop(ctx); err != nil {
		return err
	}
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(sampleConfig), Flags: map[string][]string{
		"listen": {"127.0.0.1:0"}, "admin": {"127.0.0.1:0"}, "data": {s.dir}, "disk": {"512MiB"}, "drain": {"0s"}, "upstream": s.upstreams,
	}})
	if err != nil {
		return err
	}
	s.server, err = server.Start(ctx, loaded.Config, zap.NewNop(),
		server.Environment{Build: cli.Build(), IsSample: true, Dial: dialLoopback, Now: func() time.Time { return time.Now().Add(-ago) }})
	return err
}

func (s *sampleSite) stop(ctx context.Context) error {
	running := s.server
	s.server = nil
	if running == nil {
		return nil
	}
	return running.Stop(context.WithoutCancel(ctx))
}

// dialLoopback keeps the demo away from real registries, whatever its user pulls through it.
func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	if at, err := netip.ParseAddrPort(address); err != nil || !at.Addr().IsLoopback() {
		return nil, errors.New("the demo does not contact real registries")
	}
	return new(net.Dialer).DialContext(ctx, network, address)
}

func (s *sampleSite) announce(out io.Writer, inJSON bool) error {
	admin, clients := "http://"+s.server.AdminAddr.String()+"/", "http://"+s.server.Addr.String()+"/"
	if inJSON {
		return json.NewEncoder(out).Encode(map[string]any{"schema": 1, "web_ui": admin, "start_page": clients})
	}
	_, err := fmt.Fprintf(out, `tidepool is running with sample data. The images and their history are generated.

  Web UI:      %s
  Start page:  %s

Press Ctrl+C to stop it and remove its files.
`, admin, clients)
	return err
}

// keepBusy pulls an image now and then. Failures are not reported here: the user may have caused them, and the web UI shows them.
func (s *sampleSite) keepBusy(ctx context.Context) {
	slow := s.publish("quay.io/prometheus/node-exporter:v1.8.2", 0)
	s.registries["quay.io"].When(origintest.Of(slow.image.Variants[0].Layers[1].Digest)).Once().Delay(2300 * time.Millisecond)
	_ = s.pull(ctx, slow)
	for system.Sleep(ctx, samplePullEvery) == nil {
		_ = s.pull(ctx, s.inUse[s.random.IntN(len(s.inUse))])
		for _, registry := range s.registries {
			registry.Forget() // its log of requests would grow without end
		}
	}
}
