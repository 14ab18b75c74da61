package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

// Each contestant is configured as its manual recommends for this work, so that nobody wins by another's bad configuration. Requests are
// logged only in the deployed setup.

// tidepool has an empty configuration and environment, unless it is deployed.
func tidepool(_ context.Context, s site) (*exec.Cmd, error) {
	if s.deployed {
		return tidepoolWithUsers(s, 20, `{who: anyone, may: pull, on: "docker.io/library/*"}`)
	}
	return tidepoolWith(s, "")
}

func tidepoolWith(s site, config string) (*exec.Cmd, error) {
	server := programtest.Server{Binary: s.tidepool, Dir: s.dir, Listen: s.listen, Admin: s.admin, Config: config,
		Flags: append([]string{"--upstream", "docker.io=" + s.originURL()}, s.flags...)}
	if !s.deployed {
		server.Flags = append(server.Flags, "--log-level", "warn")
	}
	if s.tls {
		server.Flags = append(server.Flags, "--tls-cert", filepath.Join(s.dir, rig.CertFile), "--tls-key", filepath.Join(s.dir, rig.KeyFile))
	}
	return server.Command()
}

func tidepoolWithRules(_ context.Context, s site) (*exec.Cmd, error) {
	return tidepoolWithUsers(s, 1000, `{who: "user:ann", may: pull}`)
}

// tidepoolWithUsers lets users log in, and has a rule for each team before the one that allows the pull.
func tidepoolWithUsers(s site, teams int, allowing string) (*exec.Cmd, error) {
	users, err := accounts.SetUser(nil, "ann", "password")
	if err != nil {
		return nil, err
	}
	file := filepath.Join(s.dir, "users")
	if err := os.WriteFile(file, users, 0o600); err != nil {
		return nil, err
	}
	text := "access:\n  htpasswd: " + file + "\n  rules:\n"
	for i := range teams {
		text += fmt.Sprintf("  - {who: \"user:ann\", may: pull, on: \"docker.io/team-%d/*\"}\n", i)
	}
	return tidepoolWith(s, text+"  - "+allowing+"\n  - {who: \"network:127.0.0.1\", may: admin}\n")
}

// tidepoolThatWaits holds back new images, and has a thousand rules before the one for the image that is pulled.
func tidepoolThatWaits(_ context.Context, s site) (*exec.Cmd, error) {
	text := "admit:\n  rules:\n"
	for i := range 1000 {
		text += fmt.Sprintf("  - {on: \"docker.io/team-%d/*\", age: 3d}\n", i)
	}
	return tidepoolWith(s, text+"  - {on: \"docker.io/**\", age: 3d}\n")
}

// nginx has large buffers for the miss, sendfile and cached descriptors for the hit, a worker with a queue of its own
// for each core, and keeps its upstream connections. A fill is shared by the lock; a stale answer is better than none.
// The sizes are the fastest that were found.
func nginx(_ context.Context, s site) (*exec.Cmd, error) {
	me, err := user.Current()
	if err != nil {
		return nil, err
	}
	config := "user " + me.Username + ";" + nginxConf
	if s.tls {
		config = strings.Replace(config, "listen LISTEN",
			"ssl_certificate "+rig.CertFile+"; ssl_certificate_key "+rig.KeyFile+";"+nginxTLS+"listen LISTEN ssl", 1)
	}
	if s.deployed {
		config = strings.Replace(config, "location / ", nginxDeployed+"location / ", 1)
	}
	return s.rival().Nginx(config)
}

// nginxTLS is tidepool's protocol version. Like tidepool, nginx then sends no session tickets to clients that would not use them.
const nginxTLS = "ssl_protocols TLSv1.3; ssl_conf_command NumTickets 0; "

// nginxDeployed issues a fixed token of the usual length, and never looks at it.
var nginxDeployed = `
		access_log access.log combined buffer=64k flush=1s;
		location = /v2/ { add_header WWW-Authenticate 'Bearer realm="https://LISTEN/v2/token"' always; return 401 '{}'; }
		location = /v2/token { return 200 '{"token": "` + strings.Repeat("x", 150) + `"}'; }
`

const nginxConf = `
daemon off;
worker_processes auto;
worker_rlimit_nofile 16384;
pid nginx.pid;
error_log log error;
events { worker_connections 8192; }
http {
	access_log off;
	sendfile on;
	sendfile_max_chunk 512k;
	tcp_nopush on;
	keepalive_timeout 300s;
	keepalive_requests 100000000;
	open_file_cache max=10000 inactive=300s;
	open_file_cache_valid 300s;
	client_body_temp_path tmp;
	proxy_temp_path tmp;
	proxy_cache_path cache levels=1:2 keys_zone=content:32m max_size=20g inactive=1d use_temp_path=off;
	upstream origin { server ORIGIN; keepalive 64; }
	proxy_http_version 1.1;
	proxy_set_header Connection "";
	proxy_buffers 16 64k;
	proxy_buffer_size 16k;
	proxy_busy_buffers_size 256k;
	proxy_cache content;
	proxy_cache_key $uri;
	proxy_cache_valid 200 1d;
	proxy_ignore_headers Cache-Control Expires Vary Set-Cookie;
	proxy_cache_lock on;
	proxy_cache_lock_age 60s;
	proxy_cache_lock_timeout 60s;
	proxy_cache_use_stale error timeout updating http_500 http_502 http_503 http_504;
	server {
		listen LISTEN backlog=4096 reuseport;
		location / { proxy_pass SCHEMEorigin; }
	}
}
`

// dockerRegistry is distribution as a pull-through cache, with its descriptors cached in memory.
func dockerRegistry(_ context.Context, s site) (*exec.Cmd, error) {
	return s.rival().Distribution(s.registry, `
  filesystem: {rootdirectory: DIR/data}
  cache: {blobdescriptor: inmemory}
  maintenance: {uploadpurging: {enabled: false}}`)
}

// zot caches tags for as long as tidepool does.
func zot(_ context.Context, s site) (*exec.Cmd, error) {
	return s.rival().Zot("https://"+s.origin, 5*time.Minute)
}

// varnish keeps everything in memory and has a thread for each of a thousand slow clients.
func varnish(_ context.Context, s site) (*exec.Cmd, error) {
	const blobs = 20 // how many must fit
	return s.rival().Command("varnishd", "default.vcl", withHostAndPort(varnishConf, s.origin),
		"-F", "-j", "none", "-n", "DIR/work", "-a", s.listen, "-T", "none", "-f", "DIR/default.vcl", "-s", fmt.Sprintf("malloc,%d", blobs*s.size),
		"-p", "thread_pool_min=100", "-p", "thread_pool_max=2000", "-p", "thread_pools=2")
}

const varnishConf = `
vcl 4.1;
backend default { .host = "HOST"; .port = "PORT"; }
sub vcl_recv { return (hash); }
sub vcl_backend_response {
	set beresp.do_stream = true;
	set beresp.ttl = 1d;
	set beresp.grace = 1d;
	unset beresp.http.Vary;
	return (deliver);
}
`

func (s site) rival() rig.Rival {
	return rig.Rival{Dir: s.dir, Listen: s.listen, Origin: s.origin, TLS: s.tls}
}

// withHostAndPort expands HOST and PORT in a configuration.
func withHostAndPort(config, addr string) string {
	host, port, _ := strings.Cut(addr, ":")
	return strings.NewReplacer("HOST", host, "PORT", port).Replace(config)
}
