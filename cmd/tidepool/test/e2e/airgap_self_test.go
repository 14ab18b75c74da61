package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// bareHost is a copy of this system without tidepool, which is thrown away. The arguments are the medium and an empty directory.
const bareHost = `set -e
root=$2
mount -t tmpfs tmpfs $root
mkdir $root/upper $root/work $root/system
mount -t overlay overlay -o lowerdir=/,upperdir=$root/upper,workdir=$root/work $root/system
mount -t proc proc $root/system/proc
mount --bind /dev $root/system/dev
rm -rf $root/system/etc/tidepool $root/system/var/lib/tidepool $root/system/usr/bin/tidepool
mkdir -p $root/system/media
mount -t tmpfs -o noexec tmpfs $root/system/media
mount -t tmpfs -o noexec tmpfs $root/system/tmp
cp -r "$1" $root/system/media/usb
host() { chroot $root/system env -i HOME=/root PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"; }
printf '[[registry]]\nlocation = "docker.io"\nblocked = true\n' >$root/system/etc/containers/registries.conf
host sh /media/usb/tidepool-site/install.sh
host grep -q 5000 /etc/tidepool/clients/docker
host grep -q 'prefix = "docker.io"' /etc/tidepool/clients/podman # although this host blocks it
host test -s /usr/share/doc/tidepool/docs/air-gap.md -a -s /usr/share/doc/tidepool/deploy/monitoring/alerts.yaml
for image in docker.io/library/site:1 tidepool:$(host tidepool version | cut -d' ' -f2); do
  host skopeo copy --src-tls-verify=false docker://127.0.0.1:5000/$image dir:/root/got
done
host sh /media/usb/tidepool-site/install.sh # a second time changes nothing
printf '\377\377' | dd of=$root/system/media/usb/tidepool-site/tidepool bs=1 seek=18 conv=notrunc # another CPU architecture
if host sh /media/usb/tidepool-site/install.sh 2>$root/error; then echo "want a binary that does not run rejected"; exit 1; fi
grep 'airgap-[a-z0-9]*.tar' $root/error
host tidepool version
host test ! -e /usr/bin/tidepool.new
`

// TestExportSelf installs tidepool on a host that has only the medium, and pulls there.
func TestExportSelf(t *testing.T) {
	testenv.Extended(t)
	if !testenv.InNetwork(t, "docker-registry", "skopeo", "unshare") {
		return
	}
	bin, err := programtest.StaticBinary() // as the installer requires
	must(t, err)
	medium := t.TempDir()
	private, _ := keyPair(t, t.TempDir())
	k := &kitchen{t: t, repo: "library/site"}
	img := k.indexed("1", k.oci(own(), types.OCILayer, 1, 1<<20))
	registry := open(t, t.TempDir(), false)
	push(t, registry.addr, img)
	online := serve(t, "--upstream", "docker.io=http://"+registry.addr)
	run(t, []string{"HOME=" + t.TempDir()}, bin, "export", "--from", "http://"+online.addr, "-o", filepath.Join(medium, "site.tar"), img.ref(), "--self", "--sign-key", private)
	install := exec.Command("unshare", "--mount", "--pid", "--fork", "--kill-child", "bash", "-c", bareHost, "bare", medium, t.TempDir())
	if out, err := install.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
