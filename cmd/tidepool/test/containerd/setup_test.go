package containerd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/containerd/containerd/v2/core/remotes"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestDockerWithoutFallback pulls by the files that `tidepool setup docker --no-fallback` writes, in the way of docker with
// the containerd image store, which reads them by this library: images come under their own names, and what tidepool does
// not have is asked for nowhere else.
func TestDockerWithoutFallback(t *testing.T) {
	const name = "org/app"
	one, other := origintest.New(), origintest.New()
	want := map[string]string{
		"docker.io/" + name + ":1": one.PutImage(name, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}}}).Top.Digest.String(),
		"ghcr.io/" + name + ":1":   other.PutImage(name, "1", origintest.Spec{Seed: 1, Layers: []origintest.Layer{{Size: 1 << 10}}}).Top.Digest.String(),
	}
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, one).URL, "--upstream", "ghcr.io="+origintest.Serve(t, other).URL)
	c := newClient(t, p, p.setupOf(t, "docker", "--no-fallback"))
	for ref, digest := range want {
		if top, err := c.pull(t.Context(), ref); err != nil || top.Digest.String() != digest {
			t.Errorf("%s: %v, %v; want %s", ref, top.Digest, err, digest)
		}
	}
	if _, err := c.pull(t.Context(), "ghcr.io/org/missing:1"); err == nil || c.registry.conns.Load() > 0 {
		t.Errorf("%v: the registry itself was connected to %d times", err, c.registry.conns.Load())
	}
}

// TestHostedIsAskedNowhereElse has a registry of tidepool's own, an alias of it and a virtual one asked at tidepool alone, though
// clients may ask other registries themselves. Whoever has a host of that name would get the client's login, and could give it
// another image.
func TestHostedIsAskedNowhereElse(t *testing.T) {
	o := origintest.New()
	o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}}})
	p := serve(t, "--hosted", "apps.corp", "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	c := newClient(t, p, p.setup(t, "--fallback", "--registry", "apps.corp,docker.io", "--hosted", "apps.corp"))
	for _, what := range []string{"not pushed yet", "tidepool is away"} {
		if _, err := c.pull(t.Context(), "apps.corp/team/app:1"); err == nil || c.registry.conns.Load() > 0 {
			t.Errorf("%s: %v; its host was connected to %d times", what, err, c.registry.conns.Load())
		}
		c.refuse.Store(1 << 20)
	}
	if _, err := c.pull(t.Context(), ref(0)); err == nil || c.registry.conns.Load() == 0 {
		t.Errorf("%v: while tidepool is away, Docker Hub itself is to be asked for its images", err)
	}
}

// TestReferrersWithFallback has tidepool asked for what refers to an image, and not the registry.
func TestReferrersWithFallback(t *testing.T) {
	o := origintest.New()
	o.PutImage(appName(0), "1", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 10}}})
	p := serve(t, "--upstream", "docker.io="+origintest.Serve(t, o).URL)
	root := t.TempDir()
	must(t, os.MkdirAll(filepath.Join(root, "etc/containerd"), 0o755))
	must(t, os.WriteFile(filepath.Join(root, "etc/containerd/config.toml"), []byte("version = 4\n[plugins.'io.containerd.cri.v1.images'.registry]\nconfig_path = '/etc/containerd/certs.d'\n"), 0o644))
	p.setup(t, "--fallback", "--root", root)
	c := newClient(t, p, filepath.Join(root, "etc/containerd/certs.d"))
	r := c.resolver(t.Context())
	name, top, err := r.Resolve(t.Context(), ref(0))
	must(t, err)
	fetcher, err := r.Fetcher(t.Context(), name)
	must(t, err)
	_, err = fetcher.(remotes.ReferrersFetcher).FetchReferrers(t.Context(), top.Digest)
	if err != nil || c.registry.conns.Load() > 0 {
		t.Errorf("%v; the registry itself was connected to %d times", err, c.registry.conns.Load())
	}
}
