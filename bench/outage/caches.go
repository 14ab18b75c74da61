package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

type contestant struct {
	name  string
	start func(context.Context, *site) error
}

var contestants = []contestant{
	{"tidepool", func(ctx context.Context, s *site) error { return s.tidepools(ctx, 1, "") }},
	{"tidepool with credentials", withCredentials},
	{"tidepool, three members", func(ctx context.Context, s *site) error { return s.tidepools(ctx, 3, "") }},
	{"distribution", distribution},
	{"zot", zot},
	{"nginx", nginx},
}

// site is a registry with a cache in front of it.
type site struct {
	options
	origin    *origintest.Origin
	upstream  string // the origin's address
	dir       string
	addresses []string // of the cache, for clients
	stop      func()
}

// tidepools starts a single server or a cluster. upstreamSettings is appended to the upstream's configuration.
func (s *site) tidepools(ctx context.Context, members int, upstreamSettings string) error {
	var c rig.Cluster
	for i := range members {
		server := rig.NewServer(s.tidepool, filepath.Join(s.dir, rig.MemberName(i)), "--log-level", "warn")
		server.Config = fmt.Sprintf("tags: [{match: '**', fresh: 1s}]\nupstreams: {docker.io: {endpoints: ['http://%s']%s}}\n",
			s.upstream, upstreamSettings)
		c = append(c, server)
	}
	if members > 1 {
		if err := c.Join(); err != nil {
			return err
		}
	}
	s.stop = c.Kill
	err := c.Start(ctx)
	for _, server := range c {
		s.addresses = append(s.addresses, server.Listen)
	}
	return err
}

// withCredentials makes all repositories private.
func withCredentials(ctx context.Context, s *site) error {
	s.origin.RequireToken(origintest.TokenServer{})
	s.origin.Account("site", "secret")
	s.origin.Private()
	file := filepath.Join(s.dir, "password")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		return err
	}
	return s.tidepools(ctx, 1, fmt.Sprintf(", cleartext_login: true, credentials: [{username: site, password_file: '%s'}]", file))
}

func (s *site) startRival(ctx context.Context, command func(rig.Rival) (*exec.Cmd, error)) error {
	listen, p, err := rig.Rival{Dir: s.dir, Origin: s.upstream}.Start(ctx, command)
	if err == nil {
		s.addresses = []string{listen}
		s.stop = p.Kill
	}
	return err
}

func distribution(ctx context.Context, s *site) error {
	return s.startRival(ctx, func(r rig.Rival) (*exec.Cmd, error) { return r.Distribution(s.registry, rig.OnDisk) })
}

func zot(ctx context.Context, s *site) error {
	return s.startRival(ctx, func(r rig.Rival) (*exec.Cmd, error) { return r.Zot("http://"+s.upstream, time.Second) })
}

func nginx(ctx context.Context, s *site) error {
	return s.startRival(ctx, func(r rig.Rival) (*exec.Cmd, error) { return r.Nginx(nginxConfig) })
}

// nginxConfig keeps content by digest, and serves a stale tag after every error for which nginx can do that.
const nginxConfig = `
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path tmp;
	proxy_temp_path tmp;
	proxy_cache_path cache keys_zone=content:8m inactive=60d;
	proxy_cache content;
	proxy_cache_key $uri;
	proxy_ignore_headers Cache-Control Expires Vary;
	proxy_cache_use_stale error timeout invalid_header http_403 http_404 http_429 http_500 http_502 http_503 http_504;
	server {
		listen LISTEN;
		location ~ sha256: { proxy_pass http://ORIGIN; proxy_cache_valid 200 60d; }
		location / { proxy_pass http://ORIGIN; proxy_cache_valid 200 1s; }
	}
}
`
