package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// workshop makes archives with real tools, and imports them into an offline site.
type workshop struct {
	dir           string
	online, site  *tidepool
	multi, single *image
}

func newWorkshop(t *testing.T) *workshop {
	k := &kitchen{t: t, repo: "library/app"}
	mine, alone := k.docker2(own(), 2, 4<<10), k.docker2(own(), 1, 4<<10)
	w := &workshop{dir: t.TempDir(), site: serve(t, "--offline"), single: k.tag("docker.io", "2", alone, alone),
		multi: k.tag("docker.io", "1", k.index(types.DockerManifestList, mine, k.docker2(other(), 1, 1<<10)), mine)}
	registry := open(t, t.TempDir(), false)
	push(t, registry.addr, w.multi, w.single)
	w.online = serve(t, "--upstream", "docker.io=http://"+registry.addr)
	bin, err := program()
	must(t, err)
	must(t, os.Symlink(bin, filepath.Join(w.dir, "tidepool")))
	return w
}

// shell runs a script whose tidepool is the site's, and checks its exit code and a part of its output.
func (w *workshop) shell(t *testing.T, code int, says, script string) {
	t.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = w.dir
	cmd.Env = []string{"HOME=" + w.dir, "PATH=" + w.dir + ":" + os.Getenv("PATH"), "TIDEPOOL_LISTEN=" + w.site.addr, "TIDEPOOL_ADMIN=" + w.site.admin}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
		t.Errorf("%s\nwant exit code %d and %q: %v\n%s", script, code, says, err, out)
	}
}

// serves checks that the site has all of an image for a platform.
func (w *workshop) serves(t *testing.T, name string, platform *v1.Platform) {
	t.Helper()
	img, err := crane.Pull(w.site.addr+"/"+name, crane.Insecure, crane.WithPlatform(platform))
	if err == nil {
		err = crane.SaveOCI(img, t.TempDir())
	}
	if err != nil {
		t.Errorf("want %s for %s: %v", name, platform, err)
	}
}

// TestArchivesOfOtherTools imports what podman, ctr, skopeo and crane write: all of it, or with a list of what was left out.
func TestArchivesOfOtherTools(t *testing.T) {
	testenv.Extended(t)
	if !testenv.InNetwork(t, "docker-registry", "containerd", "ctr", "podman", "skopeo", "crane", "zstd", "pzstd", "lz4", "bash") {
		return
	}
	w := newWorkshop(t)
	t.Run("podman", w.podman)
	t.Run("ctr", w.ctr)
	t.Run("crane", w.crane)
	t.Run("skopeo and compressors", w.skopeo)
}

func (w *workshop) podman(t *testing.T) {
	p := newPodman(t, w.online.addr).(podman)
	byDigest, policy := "docker.io/library/app@"+w.multi.digest, mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
	p.run(t, "pull", "-q", "--signature-policy", policy, byDigest, w.single.ref())
	save := func(file string, args ...string) {
		p.run(t, slices.Concat([]string{"save", "-q", "--signature-policy", policy, "-o", filepath.Join(w.dir, file)}, args)...)
	}
	save("digest.tar", "--format", "oci-archive", byDigest)
	w.shell(t, 1, "--name docker.io/library/app:TAG", "tidepool import digest.tar")
	w.shell(t, 0, "1 imported", "tidepool import digest.tar --name app:podman")
	w.serves(t, "docker.io/library/app:podman", own())
	save("both.tar", "--multi-image-archive", byDigest, w.single.ref())
	w.shell(t, 3, "specify it with --name", "tidepool import both.tar")
	w.serves(t, w.single.ref(), own())
}

func (w *workshop) ctr(t *testing.T) {
	c := startContainerd(t, w.online.addr).(containerd)
	ctr := "ctr -a " + c.socket + " "
	pinned, fetch := w.multi.ref()+"@"+w.multi.digest, ctr+"content fetch --all-platforms --hosts-dir "+c.hosts+" "
	w.shell(t, 0, "", fetch+pinned+"; "+fetch+w.single.ref())
	w.shell(t, 0, "1 imported", ctr+"images export --all-platforms pinned.tar "+pinned+"; tidepool import pinned.tar")
	w.serves(t, w.multi.ref(), other())

	// The CRI plugin gives each image its ID as a second name.
	w.shell(t, 0, "", ctr+"images tag "+w.single.ref()+" "+w.single.config+" gcr.io/google.com/app:1; "+
		ctr+"images export id.tar "+w.single.config+"; "+ctr+"images export cri.tar gcr.io/google.com/app:1 "+w.single.config)
	w.shell(t, 1, "--name", "tidepool import id.tar")
	w.shell(t, 0, "1 image: 1 imported", "tidepool import cri.tar --registry apps.test")
	w.serves(t, "apps.test/google.com/app:1", own())

	w.shell(t, 1, "two images would be imported as apps.test/app:2", ctr+"images tag "+pinned+" ghcr.io/app:2; "+
		ctr+"images export clash.tar ghcr.io/app:2 "+w.single.ref()+"; tidepool import clash.tar --registry apps.test")

	w.shell(t, 3, "so the tag does not move", "mkdir lacking; "+ctr+"images tag "+pinned+" ghcr.io/moved:1; "+
		"crane copy --insecure "+w.online.addr+"/"+w.multi.ref()+" "+w.site.addr+"/docker.io/library/old:1; "+
		"crane index filter --insecure "+w.site.addr+"/docker.io/library/old:1 --platform "+own().String()+" -t "+w.site.addr+"/docker.io/library/old:1; "+
		"crane mutate --insecure "+w.site.addr+"/docker.io/library/old:1 -l a=b -t "+w.site.addr+"/docker.io/library/old:one; "+
		"crane index append --insecure -m "+w.site.addr+"/docker.io/library/old:one -t "+w.site.addr+"/docker.io/library/old:1; "+
		"tar xf pinned.tar -C lacking; rm lacking/blobs/sha256/"+strings.TrimPrefix(w.multi.layers[0], "sha256:")+"; "+
		"tidepool import lacking --name old:1")
	w.serves(t, "docker.io/library/old:1", own())

	manual, err := os.ReadFile("../../../../docs/air-gap.md")
	must(t, err)
	_, command, _ := strings.Cut(string(manual), "\n$ ctr ")
	command, _, _ = strings.Cut(command, "\n")
	w.shell(t, 0, "app:1", "tidepool export --from http://"+w.online.addr+" -o site.tar app:1 --platform "+own().String()+"; "+
		"CONTAINERD_SNAPSHOTTER=native "+ctr+"-n manual "+command)
}

func (w *workshop) crane(t *testing.T) {
	pull := "crane pull --insecure --format oci --annotate-ref " + w.online.addr + "/" + w.multi.ref() + " platforms --platform "
	w.shell(t, 0, "1 imported", pull+own().String()+"; "+pull+other().String()+"; tidepool import platforms --registry crane.test")
	w.serves(t, "crane.test/app:1", own())
	w.serves(t, "crane.test/app:1", other())
}

func (w *workshop) skopeo(t *testing.T) {
	w.shell(t, 0, "", "skopeo --insecure-policy copy -q --src-tls-verify=false docker://"+w.online.addr+"/"+w.single.ref()+" oci:layout:1; "+
		"tar cf plain.tar -C layout .")
	for tag, script := range map[string]string{
		"pzstd":     "pzstd -q plain.tar -o p.zst; tidepool import p.zst",
		"long":      "zstd -q --long=30 < plain.tar > long.zst; tidepool import long.zst",
		"directory": "tar cf nested.tar layout; tidepool import nested.tar",
		"stdin":     "cat plain.tar | tidepool import -",
		"pipe":      "tidepool import <(gzip < plain.tar)",
	} {
		w.shell(t, 0, "1 imported", script+" --name skopeo.test/"+tag)
		w.serves(t, "skopeo.test/"+tag+":1", own())
	}
	w.shell(t, 1, "compressed with lz4", "lz4 -q plain.tar a.lz4; tidepool import a.lz4")
	w.shell(t, 1, "cut.tar: it is truncated", "tar cf - -C layout blobs | head -c 3000 > cut.tar; tidepool import cut.tar")
	w.shell(t, 1, "cut.gz: it is truncated", "gzip < plain.tar | head -c 3000 > cut.gz; tidepool import cut.gz")
}

// makeRoot is a script that prepares the directory root for chroot. It copies the shared libraries too, if the binary has any.
const makeRoot = "mkdir -p root/data; cp -L tidepool root; ldd tidepool 2>/dev/null | grep -o '/[^ ]*' | xargs -r cp -L --parents -t root || true; "

// TestImportOnReadOnlyRoot imports a compressed archive where only the data directory can be written, as in the chart's pod.
func TestImportOnReadOnlyRoot(t *testing.T) {
	if !testenv.InNetwork(t, "docker-registry", "bash", "unshare", "chroot") {
		return
	}
	needsRoot(t)
	w := newWorkshop(t)
	w.shell(t, 0, "1 imported", makeRoot+"tidepool export --from http://"+w.online.addr+" -o root/site.tar app:1; "+
		"gzip root/site.tar; unshare -m sh -ec 'mount --bind root root; mount -o remount,bind,ro root; mount -t tmpfs data root/data; "+
		"TIDEPOOL_DATA=/data chroot root /tidepool import /site.tar.gz'")
	w.serves(t, w.multi.ref(), own())
}
