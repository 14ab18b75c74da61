package e2e

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestConvertedConfigurationsRequestTheSameURLs pulls through nginx or distribution, and then through a tidepool that takes over its
// address with nothing but the output of config import. TestMovingFromDistribution covers a registry without an upstream.
func TestConvertedConfigurationsRequestTheSameURLs(t *testing.T) {
	testenv.Extended(t)
	if !testenv.InNetwork(t, "nginx", "docker-registry") { // where the default ports are free
		return
	}
	const usual = "127.0.0.1:5000"
	type original struct{ program, address, text string }
	nginx := func(locations string) original {
		return original{"nginx", usual, "server { listen 5000; " + locations + " }"}
	}
	distribution := func(path, debug string) original {
		return original{"docker-registry", usual, fmt.Sprintf("proxy: {remoteurl: 'UPSTREAM%s'}\nhttp: {addr: ':5000', debug: {addr: %q}}", path, debug)}
	}
	for name, c := range map[string]original{
		"no path":             nginx("location /v2/ { proxy_pass UPSTREAM; }"),
		"a path before v2":    nginx("location /v2/ { proxy_pass UPSTREAM/repository/docker/v2/; }"),
		"a path after v2":     nginx("location /v2 { proxy_pass UPSTREAM/v2/hub; }"),
		"a path for the root": nginx("location / { proxy_pass UPSTREAM/v2-mirror/docker/; }"),
		"two locations":       nginx("location /v2/team/ { proxy_pass UPSTREAM/v2/hub/team/; } location /v2/ { proxy_pass UPSTREAM/v2/hub/; }"),
		"a shadowed root":     nginx("location / { proxy_pass UPSTREAM; } location /v2/ { proxy_pass UPSTREAM/v2/hub/; }"),
		"variables":           nginx("set $to UPSTREAM; location /v2/ { proxy_pass $to/docker$request_uri; }"),
		"a capture":           nginx("location ~ ^/v2/(.*)$ { proxy_pass UPSTREAM/docker/v2/$1; }"),
		"two paths on one host": nginx("location / { proxy_pass UPSTREAM/first/; } } " +
			"server { listen 5000; server_name second.test; location / { proxy_pass UPSTREAM/second/; }"),
		"the admin port":       {"nginx", "127.0.0.1:5001", "server { listen 5001; location / { proxy_pass UPSTREAM; } }"},
		"no port":              {"nginx", "127.0.0.1:80", "server { listen 127.0.0.1; location / { proxy_pass UPSTREAM; } }"},
		"the image's defaults": distribution("", ":5001"),
		"a directory":          distribution("/repository/docker/", "localhost:5001"),
		"no trailing slash":    distribution("/repository/docker", ""),
	} {
		t.Run(c.program+" with "+name, func(t *testing.T) {
			dir := t.TempDir()
			upstream := newPathRecorder(t)
			file := filepath.Join(dir, "original")
			text := strings.ReplaceAll(c.text, "UPSTREAM", upstream.url)
			args := []string{"serve", file}
			if c.program == "nginx" {
				args = []string{"-p", dir, "-c", file, "-e", "stderr"}
				mustWrite(t, file, "daemon off; master_process off; user root; pid pid; events {}\nhttp { access_log off; client_body_temp_path tmp; "+
					"proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;\n"+text+"\n}")
			} else {
				mustWrite(t, file, "version: 0.1\nstorage: {inmemory: {}}\n"+text)
			}
			isolate := func(cmd *exec.Cmd) { cmd.Env = programtest.Environment(dir) }
			want := upstream.pullThrough(t, start(t, isolate, c.program, args...), c.address)

			bin, err := program()
			must(t, err)
			converted := run(t, nil, bin, "config", "import", file)
			got := upstream.pullThrough(t, start(t, isolate, bin, "serve", "--config", mustWrite(t, file+".yaml", converted)), c.address)
			if len(want) == 0 || !slices.Equal(got, want) {
				t.Errorf("tidepool requests %q, want %q like %s:\n%s", got, want, c.program, converted)
			}
		})
	}
}

// pathRecorder is a registry that serves team/app below any path, and records which ones are requested.
type pathRecorder struct {
	url    string
	images map[string]*origintest.Image // by the host name that clients use, which is also the tag
	paths  sync.Map
}

func newPathRecorder(t *testing.T) *pathRecorder {
	origin := origintest.New()
	p := &pathRecorder{images: map[string]*origintest.Image{}}
	for i, host := range []string{"first.test", "second.test"} {
		p.images[host] = origin.PutImage("team/app", host, origintest.Spec{Seed: uint64(i), Docker: true})
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, rest, ok := strings.Cut(r.URL.Path, "/team/app/"); ok {
			if !strings.HasPrefix(rest, "manifests/sha256:") { // Some caches resolve a tag first, and then fetch its digest.
				p.paths.Store(r.URL.Path, nil)
			}
			r.URL.Path = "/v2/team/app/" + rest
			origin.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

// pullThrough pulls the images through a cache, stops it, and returns the paths that it requested.
func (p *pathRecorder) pullThrough(t *testing.T, cache *process, address string) (paths []string) {
	t.Helper()
	p.paths.Clear()
	cache.await(t, "the cache listens", func() bool { return reachable(address) })
	for host, image := range p.images {
		parts := map[string]origintest.Item{"manifests/" + host: image.Top}
		for _, blob := range image.Blobs {
			parts["blobs/"+blob.Digest.String()] = blob
		}
		for _, path := range slices.Backward(slices.Sorted(maps.Keys(parts))) { // the manifest first
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+"/v2/team/app/"+path, nil)
			must(t, err)
			req.Host = host
			req.Close = true
			req.Header.Set("Accept", image.Top.MediaType)
			res, err := http.DefaultClient.Do(req)
			must(t, err)
			if body, err := io.ReadAll(res.Body); !parts[path].Digest.Names(body) {
				t.Errorf("%s: %s returns %s %.200q (%v), want its content", cache.Cmd.Path, path, res.Status, body, err)
			}
			must(t, res.Body.Close())
		}
	}
	cache.Kill()
	for path := range p.paths.Range {
		paths = append(paths, path.(string))
	}
	slices.Sort(paths)
	return paths
}
