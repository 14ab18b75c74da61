package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// The store lies on an overlay, as in a container without a volume: what is pulled is there after kill -9, with
// the registry gone, and two processes do not share it.
func TestStoreOnOverlay(t *testing.T) {
	needs(t)
	o := origintest.New()
	registry, err := origintest.Listen(o, nil)
	must(t, err)
	defer registry.Close()
	p := prepare(t, "--upstream", "docker.io="+registry.URL)
	overlay(t, p.data)
	p.restart()

	blobs := []*origintest.Content{origintest.Synthetic(1, 10<<10), origintest.Synthetic(2, 3<<20)}
	pull := func() {
		t.Helper()
		for _, b := range blobs {
			resp, err := http.Get("http://" + p.addr + "/v2/library/app/blobs/" + b.Digest().String())
			must(t, err)
			must(t, b.Compare(resp.Body, 0, -1))
			resp.Body.Close()
		}
	}
	for _, b := range blobs {
		o.PutBlob("library/app", b)
	}
	pull()
	p.await(t, "both have their names", func() bool {
		return len(glob(t, filepath.Join(p.data, "store", "blobs", "*", "*", "*"))) == len(blobs)
	})

	second := prepare(t)
	second.data = p.data
	if out, err := second.command().CombinedOutput(); err == nil || !strings.Contains(string(out), "another tidepool") {
		t.Errorf("a second process: %v, %s", err, out)
	}
	p.Kill()
	registry.Close()
	p.restart()
	pull()
	if code := p.stop(t); code != 0 {
		t.Errorf("exit code %d", code)
	}
}

// overlay mounts one at dir until the test is over.
func overlay(t *testing.T, dir string) {
	t.Helper()
	needsRoot(t)
	below := t.TempDir()
	if err := unix.Mount("tmpfs", below, "tmpfs", 0, ""); err != nil { // an overlay cannot lie on another
		testenv.Lacks(t, "no tmpfs can be mounted here: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(below, unix.MNT_DETACH)) })
	must(t, os.MkdirAll(dir, 0o700))
	layers := map[string]string{}
	for _, name := range []string{"lower", "upper", "work"} {
		layers[name] = filepath.Join(below, name)
		must(t, os.Mkdir(layers[name], 0o700))
	}
	options := "lowerdir=" + layers["lower"] + ",upperdir=" + layers["upper"] + ",workdir=" + layers["work"]
	if err := unix.Mount("overlay", dir, "overlay", 0, options); err != nil {
		testenv.Lacks(t, "no overlay can be mounted here: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
}
