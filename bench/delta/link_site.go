package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const centralPort = "5000"

// startCentralCache starts a registry, and in front of it a tidepool that listens on every site's link.
func startCentralCache(ctx context.Context, o linkOptions, dir string, origin *origintest.Origin) (stop func(), err error) {
	registry, err := origintest.Listen(origin, nil)
	if err != nil {
		return nil, err
	}
	central := rig.NewServer(o.Binary, filepath.Join(o.Dir, dir), "--upstream", "docker.io="+registry.URL)
	central.Listen = "0.0.0.0:" + centralPort
	if err := central.Start(ctx); err != nil {
		registry.Close()
		return nil, err
	}
	return func() {
		central.Kill()
		registry.Close()
	}, nil
}

// site is a tidepool in its own network namespace, with a link to the central cache.
type site struct {
	*rig.Server
	host *rig.Namespace
	link rig.Link
}

// startSite starts the n-th site, with a value for deltas.fetch. Its link is fast at first.
func startSite(ctx context.Context, o linkOptions, n int, fetch string) (s *site, err error) {
	network := fmt.Sprint("10.78.", n)
	s = &site{Server: rig.NewServer(o.Binary, filepath.Join(o.Dir, fmt.Sprint("site", n)),
		"--upstream", "docker.io=http://"+network+".1:"+centralPort)}
	s.Config = "deltas: {fetch: " + fetch + "}\n"
	if s.host, err = rig.NewNamespace(ctx); err != nil {
		return nil, err
	}
	s.MoveTo(s.host)
	if s.link, err = s.host.Connect(fmt.Sprint("link", n), network+".2/24"); err == nil {
		err = errors.Join(rig.Run("ip addr add "+network+".1/24 dev "+s.link.Device), s.Start(ctx))
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// slowDown limits the link. It restarts the site, which then has to find out for itself that the link is slow.
func (s *site) slowDown(ctx context.Context, mbit int) error {
	const queue = "burst 16kb latency 100ms"
	if err := errors.Join(s.Stop(), s.link.Limit(int64(mbit)*1e6, queue, queue)); err != nil {
		return err
	}
	return s.Start(ctx)
}

// received returns the bytes that the link has carried to the site since it was slowed down, including packet headers.
func (s *site) received() (int64, error) {
	output, err := exec.Command("tc", "-json", "-statistics", "qdisc", "show", "dev", s.link.Device).Output()
	var queues []struct{ Bytes int64 }
	if err != nil || json.Unmarshal(output, &queues) != nil || len(queues) != 1 {
		return 0, fmt.Errorf("unexpected statistics from tc for %s: %q: %v", s.link.Device, output, err)
	}
	return queues[0].Bytes, nil
}

func (s *site) close() {
	s.Kill()
	s.host.Close()
}
