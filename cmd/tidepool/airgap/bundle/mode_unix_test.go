//go:build unix

package bundle_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestOnlyItsOwnerMayReadABackup(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	o := origintest.New()
	o.PutImage("docker.io/library/app", "1", origintest.Spec{})
	file := filepath.Join(t.TempDir(), "out.tar")
	for _, c := range []struct {
		backup *bundle.Backup
		want   os.FileMode
	}{{nil, 0o644}, {&bundle.Backup{Catalog: []byte("{}")}, 0o600}} { // the backup replaces a file that everybody may read
		export(t, o, bundle.Output{File: file}, bundle.Request{Backup: c.backup}, "docker.io/library/app:1")
		info, err := os.Stat(file)
		must(t, err)
		if info.Mode() != c.want {
			t.Errorf("the file has the mode %v, want %v", info.Mode(), c.want)
		}
	}
}
