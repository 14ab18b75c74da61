package interop

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// skopeo shares Podman's and CRI-O's code for registries.conf. It sees the test's files as /etc/containers, in a mount namespace.
func TestSetupKeepsTheHostsRegistryTables(t *testing.T) {
	if !inNetwork(t, "skopeo", "unshare") {
		return
	}
	origin := origintest.New()
	origin.PutImage("org/app", "1", origintest.Spec{})
	server := origintest.Serve(t, origin)
	insecure := server.Addr()
	config := fmt.Sprintf("well_known: false\nupstreams: {ghcr.io: {endpoints: %[1]q}, quay.io: {endpoints: %[1]q}, %[2]q: {endpoints: %[1]q}}\n"+
		"default_upstream: ghcr.io\n", server.URL, insecure)
	startTidepool(t, config)
	root := t.TempDir()
	containers := filepath.Join(root, "etc/containers")
	must(t, os.MkdirAll(containers, 0o700))
	tables := fmt.Sprintf("[[registry]]\nlocation = %q\ninsecure = true\n[[registry]]\nlocation = 'quay.io'\nblocked = true\n", insecure)
	must(t, os.WriteFile(filepath.Join(containers, "registries.conf"), []byte(tables), 0o600))
	skopeo := func(args ...string) (string, error) {
		const script = `mount --bind "$0" /etc/containers && exec skopeo --insecure-policy "$@"`
		out, err := command(t, "unshare", append([]string{"--mount", "sh", "-c", script, containers}, args...)...).CombinedOutput()
		return string(out), err
	}
	check := func(when string, usesTidepool bool) {
		t.Helper()
		if out, err := skopeo("list-tags", "docker://"+insecure+"/org/app"); err != nil { // like a push, this goes to the registry itself
			t.Errorf("%s: want the registry without TLS to work, got %s", when, out)
		}
		if out, err := skopeo("inspect", "--raw", "docker://quay.io/org/app:1"); err == nil || !strings.Contains(out, "blocked") {
			t.Errorf("%s: want quay.io blocked, got %s", when, out)
		}
		if out, err := skopeo("inspect", "--raw", "docker://ghcr.io/org/app:1"); (err == nil) != usesTidepool {
			t.Errorf("%s: want a pull of ghcr.io through tidepool to be %t, got %s", when, usesTidepool, out)
		}
	}
	check("before", false)
	out := run(t, setup(t, "podman", "--write", "--root", root, "--config", write(t, "config.yaml", config)))
	for _, registry := range []string{insecure, "quay.io"} {
		if !strings.Contains(out, registry+" is left out") {
			t.Errorf("want %s named as left out, got %s", registry, out)
		}
	}
	check("after --write", true)
	run(t, setup(t, "podman", "--undo", "--root", root))
	check("after --undo", false)
}
