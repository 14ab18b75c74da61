package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestContainerdAsClient(t *testing.T) {
	if !inNetwork(t, "containerd", "ctr", "unshare") {
		return
	}
	if version := run(t, command(t, "containerd", "--version")); !strings.Contains(version, "/v2 ") {
		t.Fatalf("want containerd 2 first on the PATH, got %s", version)
	}
	origin := origintest.New()
	origin.RequireToken(origintest.TokenServer{})
	startTidepool(t, "upstreams: {ghcr.io: {endpoints: '"+origintest.Serve(t, origin).URL+"'}}\n")
	hosts := t.TempDir()
	must(t, os.Mkdir(filepath.Join(hosts, "ghcr.io"), 0o700))
	must(t, os.WriteFile(filepath.Join(hosts, "ghcr.io/hosts.toml"), []byte(recipe(t, "clients.md", "override_path")), 0o600))

	dir := t.TempDir()
	socket := filepath.Join(dir, "socket")
	platform := "linux/" + runtime.GOARCH
	conf := fmt.Sprintf(`version = 3
root = "%[1]s/root"
state = "%[1]s/state"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[grpc]
address = %[2]q
[plugins."io.containerd.transfer.v1.local"]
%[3]s
%[4]s
unpack_config = [{platform = %[5]q, snapshotter = "native"}]
`, dir, socket, recipe(t, "clients.md", "max_concurrent_downloads ="), recipe(t, "clients.md", "concurrent_layer_fetch_buffer ="), platform)
	start(t, command(t, "unshare", "--mount", "sh", "-c", `mount -t tmpfs none /run && exec containerd --config "$0"`,
		write(t, "config.toml", conf)), "unix", socket)
	ctr := func(args ...string) string {
		return run(t, command(t, "ctr", append([]string{"--address", socket}, args...)...))
	}
	pull := func(name string) { ctr("images", "pull", "--snapshotter", "native", "--hosts-dir", hosts, name) }

	layers := []origintest.Layer{{Size: 20 << 20, Form: origintest.Tar}, {Size: 1 << 10}} // the first takes several chunks
	origin.PutImage("org/app", "1", origintest.Spec{Platforms: []string{platform}, Layers: layers})
	pull("ghcr.io/org/app:1")

	// containerd gives up after 30 seconds without a header, and does not try again.
	slow := origin.PutImage("org/slow", "1", origintest.Spec{Platforms: []string{platform}, Seed: 1})
	pause := origin.When(origintest.Of(slow.Variants[0].Layers[0].Digest)).StallAt(0)
	defer time.AfterFunc(35*time.Second, pause.End).Stop()
	pull("ghcr.io/org/slow:1")

	ctr("images", "remove", "--sync", "ghcr.io/org/app:1")
	origin.When().Drop()
	pull("ghcr.io/org/app:1")
}
