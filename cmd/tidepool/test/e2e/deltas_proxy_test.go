package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// nginx with proxy_cache turns HEAD into GET, fetches a whole layer for a range of it, and completes a download that its client has left.
func TestDeltasBehindCachingProxy(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	needs(t, "nginx")
	for name, c := range map[string]struct {
		isLate bool
		most   int64 // percent of the image
	}{"the delta is there in time": {false, 10}, "the delta is late": {true, 105}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, line := origintest.New(), new(origintest.Line)
			old, img := update(1, 1<<20, 0)
			o.Put("library/app", "1", old)
			o.Put("library/app", "2", img)
			centre := endOfLine(t, 1, origintest.Serve(t, o).URL)
			front := cachingNginx(t, slowLine(t, line, centre))
			site := serve(t, "--upstream", "docker.io=http://"+front, "--config", mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"),
				"deltas: {fetch: "+map[bool]string{false: "wait", true: "always"}[c.isLate]+"}\n"))
			must(t, pullUpdate(t.Context(), site.addr, "1", old))
			line.Rate.Store(200_000) // the site has not measured it, so with "always" it does not wait
			line.Bytes.Store(0)
			must(t, pullUpdate(t.Context(), site.addr, "2", img))
			if percent := 100 * line.Bytes.Load() / img.Size(); percent > c.most {
				t.Errorf("the link carried %d%% of the image, want at most %d%%", percent, c.most)
			}
			if c.isLate {
				site.awaitLog(t, "there is a caching proxy")
			}
		})
	}
}

// cachingNginx starts a caching proxy for a server, and returns its address.
func cachingNginx(t *testing.T, server string) string {
	dir, at := t.TempDir(), address(t)
	conf := mustWrite(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(`daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	proxy_cache_path cache keys_zone=content:1m;
	server { listen %s; location / { proxy_pass http://%s; proxy_cache content; proxy_cache_valid 200 1h; } }
}`, at, server))
	p := start(t, nil, "nginx", "-p", dir, "-c", conf, "-e", "stderr")
	p.await(t, "nginx answers", func() bool { return answers("http://" + at + "/v2/") })
	return at
}
