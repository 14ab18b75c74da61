package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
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
	{"nginx", nginx},
}

// site is a registry with a cache in front of it.
type site struct {
	options
	origin    *origintest.Origin
	upstream  string // its address
	dir       string
	addresses []string // of the cache, for clients
	processes []*programtest.Process
}

func (s *site) stop() {
	for _, p := range s.processes {
		p.Kill()
	}
}

func (s *site) write(name, text string) (string, error) {
	file := filepath.Join(s.dir, name)
	return file, os.WriteFile(file, []byte(text), 0o600)
}

// tidepools starts a server, or a cluster. more has further settings of the upstream.
func (s *site) tidepools(ctx context.Context, members int, more string) error {
	secret, err := s.write("secret", "a secret of more than sixteen bytes")
	if err != nil {
		return err
	}
	config := fmt.Sprintf("tags: [{match: '**', fresh: 1s}]\nupstreams: {docker.io: {endpoints: ['http://%s']%s}}\n", s.upstream, more)
	var servers []*programtest.Server
	var joins []string
	for i := range members {
		server := &programtest.Server{Binary: s.tidepool, Config: config, Flags: []string{"--log-level", "warn"}}
		if server.Dir, err = os.MkdirTemp(s.dir, "member"); err != nil {
			return err
		}
		if members > 1 {
			gossip, err := origintest.FreeAddress()
			if err != nil {
				return err
			}
			own := []string{"--cluster-bind", gossip, "--cluster-secret-file", secret, "--cluster-name", fmt.Sprint("m", i)}
			server.Flags, joins = slices.Concat(server.Flags, own, joins), append(joins, "--join", gossip)
		}
		if err := server.Start(ctx); err != nil {
			return err
		}
		servers, s.addresses, s.processes = append(servers, server), append(s.addresses, server.Listen), append(s.processes, server.Process)
	}
	for _, server := range servers {
		isReady := func() bool { return members == 1 || len(programtest.ReadyMembers(server.Admin)) == members }
		if err := server.Await(ctx, "all members are ready", isReady); err != nil {
			return err
		}
	}
	return nil
}

// withCredentials makes all repositories private.
func withCredentials(ctx context.Context, s *site) error {
	s.origin.RequireToken(origintest.TokenServer{})
	s.origin.Account("site", "secret")
	s.origin.Private()
	file, err := s.write("password", "secret")
	if err != nil {
		return err
	}
	return s.tidepools(ctx, 1, fmt.Sprintf(", cleartext_login: true, credentials: [{username: site, password_file: '%s'}]", file))
}

// serve starts another program, whose last argument is its configuration file.
func (s *site) serve(ctx context.Context, template, program string, args ...string) error {
	address, err := origintest.FreeAddress()
	if err != nil {
		return err
	}
	file, err := s.write("config", strings.NewReplacer("LISTEN", address, "UPSTREAM", s.upstream, "DIR", s.dir).Replace(template))
	if err != nil {
		return err
	}
	p, err := programtest.Start(exec.Command(program, append(args, file)...), filepath.Join(s.dir, "log"))
	if err != nil {
		return err
	}
	s.addresses, s.processes = append(s.addresses, address), append(s.processes, p)
	return p.Await(ctx, program+" answers", func() bool { return programtest.Answers("http://" + address + "/v2/") })
}

func distribution(ctx context.Context, s *site) error {
	return s.serve(ctx, `
version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: DIR/data}}
http: {addr: LISTEN, secret: none}
proxy: {remoteurl: http://UPSTREAM}
`, s.registry, "serve")
}

// nginx keeps digests, and serves a stale tag after every error for which it can be told to.
func nginx(ctx context.Context, s *site) error {
	return s.serve(ctx, `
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
		location ~ sha256: { proxy_pass http://UPSTREAM; proxy_cache_valid 200 60d; }
		location / { proxy_pass http://UPSTREAM; proxy_cache_valid 200 1s; }
	}
}
`, "nginx", "-p", s.dir, "-e", "log", "-c")
}
