package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestAirGapVisits runs the commands of docs/air-gapped-site.md as they are written, but for the directories, for two months. Only one side
// runs at a time, so nothing but the medium connects them. Then two disks come in the wrong order.
func TestAirGapVisits(t *testing.T) {
	testenv.Extended(t)
	export, keys := siteCommands(t, "--self"), siteCommands(t, "-out site.key")
	visit, next := siteCommands(t, "--dry-run"), siteCommands(t, "--have")
	if !testenv.InNetwork(t, "docker-registry", "openssl", "bash") {
		return
	}
	v := newVisits(t, 4)
	v.online("app:1\n", export)
	v.atSite(keys, "1")
	mine := *v.images[3]
	mine.repo = "docker.io/" + mine.repo
	push(t, v.site.addr, &mine) // by somebody at the site
	whole := v.size("site.tar")
	v.online("app:2\n", next)
	if size := v.size("site.tar"); size > 150<<10 || whole < 2<<20 {
		t.Errorf("the update of 100 KB takes %d bytes, and the first file %d", size, whole)
	}
	v.atSite(visit, "2", "4")

	v.online("app:2\napp:3\n", strings.ReplaceAll(next, "-o /media/usb/site.tar", "-o /media/usb/march.tar"))
	v.online("app:3\n", strings.NewReplacer("-o /media/usb/site.tar", "-o /media/usb/april.tar",
		"--have /media/usb/receipt.txt --verify-key site.pub", "--since /media/usb/march.tar").Replace(next))
	with := func(file string) string { return strings.ReplaceAll(visit, "site.tar", file) }
	v.atSite(strings.ReplaceAll(with("april.tar"), "\n", " || echo lacks a layer\n"), "2", "4")
	v.atSite(with("march.tar"), "2", "3", "4")
	v.atSite(with("april.tar"), "3", "4")
	v.atSite(with("march.tar"), "3", "4")
}

// visits has both sides of an air gap.
type visits struct {
	t        *testing.T
	dir      string
	images   []*image // each has the layers of the one before it, and one more
	upstream *registry
	registry *tidepool // that asks upstream
	site     *tidepool
}

func newVisits(t *testing.T, images int) *visits {
	v := &visits{t: t, dir: t.TempDir(), upstream: open(t, t.TempDir(), false), site: serve(t, "--offline")}
	k := &kitchen{t: t, repo: "library/app"}
	var layers v1.Image = k.docker2(own(), 2, 1<<20)
	for n := range images {
		v.images = append(v.images, k.tag("docker.io", strconv.Itoa(n+1), layers, layers))
		var err error
		layers, err = mutate.AppendLayers(layers, k.layer(types.DockerLayer, 100<<10))
		must(t, err)
	}
	push(t, v.upstream.addr, v.images...)
	v.registry = serve(t, "--upstream", "docker.io=http://"+v.upstream.addr)
	v.registry.stop(t)
	v.upstream.stop(t)
	must(t, os.MkdirAll(v.dir+"/media/usb", 0o700))
	bin, err := program()
	must(t, err)
	must(t, os.Symlink(bin, filepath.Join(v.dir, "tidepool")))
	return v
}

// run runs a script on the machine of a tidepool. Imports use the key that the installer would have put into /etc.
func (v *visits) run(at *tidepool, script string) {
	v.t.Helper()
	script = strings.ReplaceAll(script, "tidepool import", "tidepool import --verify-key /media/usb/sign.pub")
	script = "set -e\n" + strings.ReplaceAll(script, "/media/usb", v.dir+"/media/usb")
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir, cmd.Env = v.dir, []string{"HOME=" + v.dir, "PATH=" + v.dir + ":" + os.Getenv("PATH"), "TIDEPOOL_LISTEN=" + at.addr,
		"TIDEPOOL_ADMIN=" + at.admin}
	if out, err := cmd.CombinedOutput(); err != nil {
		v.t.Fatalf("%v\n%s\n%s", err, script, out)
	}
}

// online runs commands where the registries are, with these images in images.txt.
func (v *visits) online(images, script string) {
	v.t.Helper()
	v.site.stop(v.t)
	v.upstream.restart()
	v.registry.restart()
	mustWrite(v.t, filepath.Join(v.dir, "images.txt"), images)
	v.run(v.registry, script)
	v.registry.stop(v.t)
	v.upstream.stop(v.t)
	v.site.restart()
}

// atSite runs commands at the site, and checks which tags it has then.
func (v *visits) atSite(script string, tags ...string) {
	v.t.Helper()
	v.run(v.site, script)
	resp, err := http.Get(fmt.Sprintf("http://%s/v2/docker.io/library/app/tags/list", v.site.addr))
	must(v.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must(v.t, err)
	var list struct{ Tags []string }
	must(v.t, json.Unmarshal(body, &list))
	if !slices.Equal(list.Tags, tags) {
		v.t.Errorf("the site has %v, want %v", list.Tags, tags)
	}
}

// size returns the size of a file on the medium.
func (v *visits) size(file string) int64 {
	v.t.Helper()
	fi, err := os.Stat(filepath.Join(v.dir, "media/usb", file))
	must(v.t, err)
	return fi.Size()
}
