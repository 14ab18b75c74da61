package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// twoVersions returns a workshop whose online tidepool has app:1 and app:2 of a registry, with layers that make a delta.
func twoVersions(t *testing.T, registry string, site *tidepool) (w *workshop, origin *origintest.Origin, images [2]*origintest.Image) {
	origin = origintest.New()
	for n, tag := range []string{"1", "2"} {
		images[n] = origintest.ImageOf(origintest.LayerVersion(1, n+1, 100<<10))
		origin.Put("library/app", tag, images[n])
	}
	config := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), "tags: [{match: '**', fresh: never}]\n")
	w = &workshop{dir: t.TempDir(), site: site, online: serve(t, "--config", config, "--upstream", registry+"="+origintest.Serve(t, origin).URL)}
	bin, err := program()
	must(t, err)
	must(t, os.Symlink(bin, filepath.Join(w.dir, "tidepool")))
	w.shell(t, 0, "", "openssl genpkey -algorithm ed25519 -out key")
	return w, origin, images
}

func TestImportOfDeltasOnReadOnlyRoot(t *testing.T) {
	testenv.NeedsLong(t)
	needs(t, "bash", "unshare", "openssl")
	needsRoot(t)
	w, _, _ := twoVersions(t, "docker.io", serve(t, "--offline"))
	export := "tidepool export --from http://" + w.online.addr + " --list plant --sign-key key "
	w.shell(t, 0, "1 imported", export+"-o 1.tar app:1; tidepool import 1.tar --receipt receipt.txt --sign-key key")
	w.shell(t, 0, "deltas saved", makeRoot+export+"-o root/2.tar app:2 --have receipt.txt >/dev/null 2>&1; "+
		"unshare -m sh -ec 'mount --bind root root; mount -o remount,bind,ro root; mount -t tmpfs data root/data; "+
		"TIDEPOOL_DATA=/data chroot root /tidepool import /2.tar'")
	w.shell(t, 0, "", "tidepool export -o back.tar app:2 && tidepool verify back.tar")
}

// TestSiteWithBucketKeepsReplacedImages checks that only import --remove deletes an image whose tag an import has moved, and not at once.
func TestSiteWithBucketKeepsReplacedImages(t *testing.T) {
	testenv.NeedsLong(t)
	needs(t, "bash", "openssl")
	s := newStorage(t)
	site := func(replaced string) *tidepool {
		config := s.text + "upstreams: {apps.test: {type: hosted}}\npush: {replaced: " + replaced + "}\n"
		return serve(t, "--offline", "--config", mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), config))
	}
	const app = "apps.test/library/app"
	w, origin, images := twoVersions(t, "apps.test", site("30d"))
	old := images[0].Top.Digest.String()
	visit := "tidepool export --from http://" + w.online.addr + " --list plant --sign-key key -o site.tar "
	origin.Tag("library/app", "stable", images[0].Top.Digest)
	w.shell(t, 0, "2 imported", visit+app+":stable "+app+":1; tidepool import site.tar")
	origin.Tag("library/app", "stable", images[1].Top.Digest)
	w.shell(t, 0, "the image stays under its digest", visit+app+":stable "+app+":2; tidepool import site.tar --remove --yes")
	w.shell(t, 0, "", "tidepool export -o old.tar "+app+"@"+old)

	w.site = site("1ms")
	w.shell(t, 0, "deleted, because they were replaced", "tidepool import site.tar --remove --yes")
	w.shell(t, 1, "", "tidepool export -o gone.tar "+app+"@"+old)
}
