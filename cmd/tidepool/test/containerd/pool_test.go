// Package containerd drives the built binary by the library that containerd 2 pulls by, where a test of the module
// around it drives the containerd that Debian has, which is years older.
//
// Its rule: the client's configuration is what `tidepool setup` writes, and every address but tidepool's leads to a registry
// that counts who comes. Only the habits of registries, which need virtual time, meet a server in the test's own process.
package containerd

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tidepool is a running `tidepool serve`.
type tidepool struct{ *programtest.Server }

func serve(t *testing.T, args ...string) *tidepool {
	t.Helper()
	return &tidepool{programtest.Serve(t, args...)}
}

// setup is the directory of the hosts.toml files that `tidepool setup containerd` writes.
func (p *tidepool) setup(t *testing.T, args ...string) string {
	return p.setupOf(t, "containerd", args...)
}

// setupOf is setup for a client that reads such files.
func (p *tidepool) setupOf(t *testing.T, client string, args ...string) string {
	t.Helper()
	root := t.TempDir()
	args = append([]string{"setup", client, "--write", "--root", root, "--address", p.Listen}, args...)
	cmd := exec.Command(p.Binary, args...)
	cmd.Env = append(cmd.Environ(), "TIDEPOOL_ADMIN=off") // or it would ask a server of this machine for its imports
	if msg, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, msg)
	}
	return filepath.Join(root, "etc", client, "certs.d")
}
