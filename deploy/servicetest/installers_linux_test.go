package servicetest

import (
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// installer has the commands that install the build under test and 1.5.0, whatever is installed already.
type installer struct {
	name                   string
	installNew, installOld string
	remove                 string // empty: it has no such command
}

const (
	dpkgInstall = "dpkg --install --force-confold "
	rpmCommand  = "rpm --dbpath /var/lib/rig-rpm "                              // Debian's default is in /root, which a reboot empties
	rpmInstall  = rpmCommand + "--upgrade --oldpackage --replacepkgs --nodeps " // no RPM provides /bin/sh on Debian
)

var (
	deb  = installer{"deb", dpkgInstall + "/mnt/new.deb", dpkgInstall + "/mnt/old.deb", "apt-get remove -y tidepool"}
	rpm  = installer{"rpm", rpmInstall + "/mnt/new.rpm", rpmInstall + "/mnt/old.rpm", rpmCommand + "--erase tidepool"}
	site = installer{"site", "sh /mnt/new-site/install.sh", "sh /mnt/old-site/install.sh", ""}

	allInstallers = []installer{deb, rpm, site}
)

var (
	packagesDir = os.Getenv("TIDEPOOL_PACKAGES") // the output of deploy/package/build
	isLong      = os.Getenv("TIDEPOOL_LONG") != ""
	mediaDir    string
)

func TestMain(m *testing.M) {
	m.Run()
	if mediaDir != "" {
		_ = os.RemoveAll(mediaDir)
	}
}

func long(t *testing.T) {
	if !isLong {
		t.Skip("it takes minutes: bash .ci/run packages tools longservice")
	}
}

// withEach runs a test once for each installer, on a new machine.
func withEach(t *testing.T, installers []installer, test func(*machine)) {
	if packagesDir == "" {
		t.Skip("it needs root, systemd and the packages: bash .ci/run packages tools longservice")
	}
	t.Parallel()
	for _, with := range installers {
		t.Run(with.name, func(t *testing.T) {
			t.Parallel()
			test(boot(t, with))
		})
	}
}

// media returns the directory that machines have at /mnt.
func media(t *testing.T) string {
	if err := prepareMedia(); err != nil {
		t.Fatal(err)
	}
	return mediaDir
}

var prepareMedia = sync.OnceValue(func() (err error) {
	if mediaDir, err = os.MkdirTemp("", "tidepool-media"); err != nil {
		return err
	}
	origin := origintest.New()
	origin.PutImage("library/alpine", "3", origintest.Spec{})
	registry := httptest.NewServer(origin)
	defer registry.Close()
	cmd := exec.Command("bash", "prepare-media", mediaDir, packagesDir, registry.URL, "deb")
	if isLong {
		cmd.Args = append(cmd.Args, "rpm")
	}
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("prepare-media: %w\n%s", err, output)
	}
	return nil
})
