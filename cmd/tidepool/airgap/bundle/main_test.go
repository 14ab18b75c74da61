package bundle_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// hubs returns a client that finds images of docker.io and ghcr.io at an address under their full names.
func registries(t testing.TB, url string, push bool) *upstream.Registries {
	t.Helper()
	var all []upstream.Config
	for _, name := range []string{"docker.io", "ghcr.io", "quay.io"} {
		all = append(all, upstream.Config{Name: name, Endpoints: []string{url + "/v2/" + name}, Push: push, Reserve: -1})
	}
	h, err := upstream.New(all, upstream.Options{})
	must(t, err)
	t.Cleanup(func() { _ = h.Close() })
	return h
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// nameOf parses a name such as docker.io/library/app:1.
func nameOf(t testing.TB, text string) content.Ref {
	t.Helper()
	ref, err := bundle.Image{Name: text}.Ref()
	must(t, err)
	return ref
}

// dockerRegistry starts Debian's docker-registry over an empty directory.
func dockerRegistry(t testing.TB) (url string) {
	t.Helper()
	if _, err := exec.LookPath("docker-registry"); err != nil {
		testenv.Lacks(t.(*testing.T), "%v: apt-get install docker-registry", err)
	}
	addr, err := origintest.FreeAddress()
	must(t, err)
	dir := t.TempDir()
	conf := filepath.Join(dir, "registry.yml")
	text := fmt.Sprintf("version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: %q}}\nhttp: {addr: %s, secret: x}\n",
		filepath.Join(dir, "data"), addr)
	must(t, os.WriteFile(conf, []byte(text), 0o600))
	programtest.Run(t, exec.Command("docker-registry", "serve", conf))
	url = "http://" + addr
	for end := time.Now().Add(time.Minute); ; {
		if resp, err := http.Get(url + "/v2/"); err == nil {
			_ = resp.Body.Close()
			return url
		}
		if time.Now().After(end) {
			t.Fatal("docker-registry does not answer")
		}
		time.Sleep(5 * time.Millisecond) // another process: nothing but asking can tell
	}
}

// export writes images of an origin into a file.
func export(t testing.TB, o *origintest.Origin, out bundle.Output, r bundle.Request, images ...string) *bundle.Plan {
	t.Helper()
	r.Source = registries(t, origintest.Serve(t, o).URL, false)
	for _, text := range images {
		r.Images = append(r.Images, bundle.Wanted{Name: nameOf(t, text)})
	}
	plan, err := bundle.NewPlan(t.Context(), r)
	must(t, err)
	out.Now = time.Unix(1e9, 0)
	_, _, _, err = plan.Write(t.Context(), out)
	must(t, err)
	return plan
}

// load imports files into a registry and returns the results by the images' names.
func load(t testing.TB, url string, files ...string) map[string]bundle.Result {
	t.Helper()
	im := &bundle.Importer{To: registries(t, url, true)}
	for _, f := range files {
		b, err := bundle.Open(f, nil)
		must(t, err)
		defer b.Close()
		im.From = append(im.From, b)
	}
	results := map[string]bundle.Result{}
	im.Run(t.Context(), func(r bundle.Result) { results[r.Name] = r })
	return results
}
