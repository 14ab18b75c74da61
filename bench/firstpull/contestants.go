//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
)

// contestant is a way to the hub.
type contestant struct {
	name   string
	prefix string // of an image's name
	stop   func()
}

const direct = "direct"

// tagTTL is how long the caches serve a tag without asking. It is short enough to expire within a run.
const tagTTL = 20 * time.Second

// variants change the setup of a tidepool.
var variants = []string{"account", "cluster", "prefetch", "price"}

func isContestant(name string) bool {
	words := strings.Split(name, "+")
	if words[0] == "tidepool" || words[0] == "old" {
		return !slices.ContainsFunc(words[1:], func(word string) bool { return !slices.Contains(variants, word) })
	}
	return name == direct || name == "nginx" || name == "distribution" || name == "zot"
}

func startContestant(ctx context.Context, o options, h *host, name string) (contestant, error) {
	switch words := strings.Split(name, "+"); words[0] {
	case direct:
		return contestant{name, "docker.io/", func() {}}, nil
	case "nginx":
		return startRival(ctx, h, name, func(r rig.Rival) (*exec.Cmd, error) { return r.Nginx(nginxConfig()) })
	case "distribution":
		return startRival(ctx, h, name, func(r rig.Rival) (*exec.Cmd, error) {
			cmd, err := r.Distribution(o.distribution, rig.OnDisk)
			if err == nil {
				cmd.Env = append(cmd.Env, "REGISTRY_PROXY_REMOTEURL=https://"+registryHost)
			}
			return cmd, err
		})
	case "zot":
		return startRival(ctx, h, name, func(r rig.Rival) (*exec.Cmd, error) { return r.Zot("https://"+registryHost, tagTTL) })
	case "old":
		return startTidepool(ctx, h, name, o.old, words[1:])
	default:
		return startTidepool(ctx, h, name, o.Binary, words[1:])
	}
}

func startRival(ctx context.Context, h *host, name string, prepare func(rig.Rival) (*exec.Cmd, error)) (contestant, error) {
	listen, p, err := rig.Rival{Dir: h.dir}.Start(ctx, func(r rig.Rival) (*exec.Cmd, error) {
		outside, err := prepare(r)
		if err != nil {
			return nil, err
		}
		cmd := h.command(context.Background(), outside.Args...)
		cmd.Env = append(outside.Env, h.env...)
		return cmd, nil
	})
	return contestant{name, listen + "/", func() { p.Kill() }}, err
}

func startTidepool(ctx context.Context, h *host, name, binary string, variants []string) (contestant, error) {
	config := fmt.Sprintf("tags: [{match: '**', fresh: %v}]\n", tagTTL)
	for _, variant := range variants {
		switch variant {
		case "account": // With users, anonymous clients wait for the check of a repository's visibility, as they do from other hosts.
			config += fmt.Sprintf("upstreams: {docker.io: {credentials: [{username: %s, password_file: %q}]}}\n", accountName, h.path("password"))
			config += fmt.Sprintf("access: {htpasswd: %q, pull_private: users}\n", h.path("users"))
			if err := writeAccounts(h); err != nil {
				return contestant{}, err
			}
		case "prefetch":
			config += "in_use: {prefetch: true}\n"
		case "price":
			config += "uplink: {price: 0.09}\n"
		}
	}
	members := make(rig.Cluster, 1)
	if slices.Contains(variants, "cluster") {
		members = make(rig.Cluster, 3)
	}
	for i := range members {
		dir, err := os.MkdirTemp(h.dir, "tidepool-")
		if err != nil {
			return contestant{}, err
		}
		members[i] = rig.NewServer(binary, dir, "--disk", "4GiB")
		members[i].Under, members[i].Env, members[i].Config = h.enter, h.env, config
	}
	var err error
	if len(members) > 1 {
		err = members.Join()
	}
	if err == nil {
		err = members.Start(ctx)
	}
	if err != nil {
		members.Kill()
	}
	return contestant{name, members[0].Listen + "/docker.io/", members.Kill}, err
}

func writeAccounts(h *host) error {
	users, err := accounts.SetUser(nil, accountName, accountPassword)
	return errors.Join(err, h.write("users", string(users)), h.write("password", accountPassword))
}

// nginxConfig does all that nginx can to save round trips. It keeps connections to all three hosts, relays clients' token requests over them,
// follows redirects itself, and turns a HEAD request into a cached GET.
func nginxConfig() string {
	upstreams := ""
	for name, address := range addresses {
		upstreams += fmt.Sprintf("upstream %s { server %s:%d; keepalive 32; }\n", name, address, serverPort)
	}
	return strings.NewReplacer("UPSTREAMS", upstreams, "REGISTRY", registryHost, "TOKENS", tokenHost, "TTL", tagTTL.String()).Replace(`
user root;
daemon off;
pid nginx.pid;
events {}
http {
	access_log off;
	sendfile on;
	client_body_temp_path tmp;
	proxy_temp_path tmp;
	fastcgi_temp_path tmp;
	uwsgi_temp_path tmp;
	scgi_temp_path tmp;
	proxy_cache_path cache keys_zone=content:8m use_temp_path=off;
	UPSTREAMS
	proxy_http_version 1.1;
	proxy_ssl_server_name on;
	proxy_ssl_protocols TLSv1.3;
	proxy_buffers 16 64k;
	proxy_buffer_size 16k;
	proxy_busy_buffers_size 256k;
	proxy_cache_lock on;
	proxy_cache_valid 200 1d;
	proxy_set_header Connection "";
	map $upstream_http_www_authenticate $challenge { "~^Bearer realm=.[^,]+(?<rest>,.*)$" 'Bearer realm="http://LISTEN/token"$rest'; }
	server {
		listen LISTEN;
		proxy_hide_header WWW-Authenticate;
		add_header WWW-Authenticate $challenge always;
		location = /token { proxy_pass https://TOKENS; }
		location / { proxy_pass https://REGISTRY; }
		location ~ /manifests/ { proxy_pass https://REGISTRY; proxy_cache content; proxy_cache_key $uri; proxy_cache_valid 200 TTL; }
		location ~ /blobs/ {
			proxy_pass https://REGISTRY;
			proxy_cache content;
			proxy_cache_key $uri;
			proxy_cache_lock off;
			proxy_intercept_errors on;
			error_page 307 = @cdn;
		}
		location @cdn {
			set $blob $uri;
			set $target $upstream_http_location;
			proxy_pass $target;
			proxy_set_header Authorization "";
			proxy_set_header Connection "";
			proxy_cache content;
			proxy_cache_key $blob;
		}
	}
}
`)
}
