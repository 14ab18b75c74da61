package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// frontCaches start a shared cache at an address, in front of a backend: Varnish with its defaults, and nginx told to cache everything.
var frontCaches = map[string]func(t *testing.T, at, backend string) *process{
	"varnishd": func(t *testing.T, at, backend string) *process {
		return start(t, nil, "varnishd", "-F", "-j", "none", "-n", t.TempDir(), "-a", at, "-b", backend, "-T", "none", "-s", "malloc,16m",
			"-p", "thread_pool_min=10")
	},
	"nginx": func(t *testing.T, at, backend string) *process {
		dir := t.TempDir()
		file := mustWrite(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(`daemon off; user root; pid %[1]s/pid; events {}
http {
	access_log off; client_body_temp_path %[1]s/body; proxy_temp_path %[1]s/proxy; proxy_cache_path %[1]s/cache keys_zone=all:1m;
	server { listen %[2]s; location / {
		proxy_pass http://%[3]s; proxy_http_version 1.1; proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
		proxy_cache all; proxy_cache_valid any 10m;
	} }
}`, dir, at, backend))
		return start(t, nil, "nginx", "-p", dir, "-c", file, "-e", "stderr")
	},
}

// TestBehindSharedCaches checks that a cache in front of tidepool never changes what a client gets.
func TestBehindSharedCaches(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for program, startCache := range frontCaches {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			needs(t, program)
			config := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), `
upstreams: {apps.test: {type: hosted}}
access:
  trusted_proxies: 127.0.0.1
  rules: [{who: "network:127.0.0.3", deny: pull}, {who: anyone, may: [pull, push, admin]}]`)
			pool, at := serve(t, "--config", config), address(t)
			startCache(t, at, pool.addr).await(t, program+" answers", func() bool { return answers("http://" + at + "/v2/") })
			expect := func(client, method, path string, status int, body string) {
				t.Helper()
				dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(client)}}
				req, err := http.NewRequestWithContext(t.Context(), method, "http://"+at+"/v2/apps.test/app/"+path, nil)
				must(t, err)
				res, err := (&http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}).RoundTrip(req)
				must(t, err)
				defer res.Body.Close()
				if got, _ := io.ReadAll(res.Body); res.StatusCode != status || !strings.Contains(string(got), body) {
					t.Errorf("%s %s from %s: %s %.100q, want %d %.100q", method, path, client, res.Status, got, status, body)
				}
			}
			const allowed, denied = "127.0.0.2", "127.0.0.3"
			first, second := origintest.Build(origintest.Spec{}), origintest.Build(origintest.Spec{Seed: 1})
			layer := "blobs/" + first.Variants[0].Layers[0].Digest.String()

			expect(allowed, http.MethodHead, layer, http.StatusNotFound, "") // as each push asks first
			must(t, first.Push(t.Context(), "http://"+at, "apps.test/app", "1"))
			for _, path := range []string{layer, "manifests/1", "manifests/" + first.Top.Digest.String(), "tags/list"} {
				expect(allowed, http.MethodGet, path, http.StatusOK, "")
				expect(denied, http.MethodGet, path, http.StatusForbidden, "")
				expect(allowed, http.MethodGet, path, http.StatusOK, "")
			}

			must(t, second.Push(t.Context(), "http://"+at, "apps.test/app", "1"))
			must(t, second.Push(t.Context(), "http://"+at, "apps.test/app", "2"))
			expect(allowed, http.MethodGet, "manifests/1", http.StatusOK, string(second.Top.Content.Bytes()))
			expect(allowed, http.MethodGet, "tags/list", http.StatusOK, `["1","2"]`)

			res, err := http.Post("http://"+pool.admin+"/api/v1/recall", "application/json",
				strings.NewReader(fmt.Sprintf(`{"images": ["apps.test/app@%s"], "because": "malware"}`, first.Top.Digest)))
			must(t, err)
			must(t, res.Body.Close())
			expect(allowed, http.MethodGet, "manifests/"+first.Top.Digest.String(), http.StatusForbidden, "malware")
			expect(allowed, http.MethodGet, layer, http.StatusForbidden, "malware")

			// Both caches send containerd's HEAD on as GET. Its final status must not be kept for other clients.
			lookup := "manifests/" + first.Top.Digest.String() + "?ns=apps.test"
			expect(allowed, http.MethodHead, lookup, http.StatusMultipleChoices, "")
			expect(allowed, http.MethodGet, lookup, http.StatusMultipleChoices, "malware")
			res, err = http.Post("http://"+pool.admin+"/api/v1/recall", "application/json",
				strings.NewReader(fmt.Sprintf(`{"images": ["apps.test/app@%s"], "undo": true}`, first.Top.Digest)))
			must(t, err)
			must(t, res.Body.Close())
			expect(allowed, http.MethodHead, lookup, http.StatusOK, "")
		})
	}
}
