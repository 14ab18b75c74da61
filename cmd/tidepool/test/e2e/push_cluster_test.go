package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// turns is a switch that sends each request to another member.
func turns(t *testing.T, members ...*tidepool) string {
	t.Helper()
	at := address(t)
	var n atomic.Int64
	s := &http.Server{Addr: at, Handler: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", members[int(n.Add(1))%len(members)].addr
			r.Out.Host = r.In.Host
		},
	}}
	go s.ListenAndServe()
	t.Cleanup(func() { s.Close() })
	eventually(t, "the switch answers", func() bool { return reachable(at) })
	return at
}

// TestPushToCluster pushes through a switch that sends each request to another member. Each member serves the images at once, and
// goes on when the one that took them is killed.
func TestPushToCluster(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	c := gather(t, 3, "http://127.0.0.1:1", "--hosted", hosted, "--replicas", "2", "--offline")
	at := turns(t, c.members...)
	k := &kitchen{t: t, repo: "app", seed: 43 << 32}
	digests := map[string]string{}
	for i := range 6 {
		img := k.oci(own(), types.OCILayer, 2, 300<<10)
		name := fmt.Sprintf("%s/app%d:v1", hosted, i)
		if i >= 4 {
			name = fmt.Sprintf("docker.io/corp/app%d:v1", i)
		}
		must(t, crane.Push(img, at+"/"+name, crane.Insecure))
		digest, err := img.Digest()
		must(t, err)
		digests[name] = digest.String()
	}
	all := func(members []*tidepool) {
		t.Helper()
		for _, m := range members {
			for name, digest := range digests {
				pushed(t, m.addr+"/"+name, digest)
			}
			resp, err := http.Get("http://" + m.addr + "/v2/_catalog")
			must(t, err)
			body, err := io.ReadAll(resp.Body)
			must(t, err)
			resp.Body.Close()
			for name := range digests {
				if repo, _, _ := strings.Cut(name, ":"); strings.HasPrefix(name, hosted) && !strings.Contains(string(body), repo) {
					t.Errorf("%s does not list %s: %s", m.addr, repo, body)
				}
			}
		}
	}
	all(c.members)
	must(t, crane.Delete(at+"/"+hosted+"/app0:v1", crane.Insecure))
	delete(digests, hosted+"/app0:v1")
	for _, m := range c.members {
		if _, err := crane.Digest(m.addr+"/"+hosted+"/app0:v1", crane.Insecure); err == nil {
			t.Errorf("%s has a tag that was deleted", m.addr)
		}
	}
	c.start("http://127.0.0.1:1") // it owns some of the repositories at once, and has nothing yet
	c.settle(4)
	all(c.members)
	for name, digest := range digests {
		img, err := crane.Pull(at+"/"+name, crane.Insecure)
		must(t, err)
		tag := strings.Replace(name, ":v1", ":v2", 1)
		must(t, crane.Push(img, at+"/"+tag, crane.Insecure))
		pushed(t, at+"/"+tag, digest)
	}
	c.members[0].Kill()
	c.members = c.members[1:]
	c.settle(3)
	all(c.members)
}
