package e2e

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestAirGap fills a site that has no way out from a medium, and updates it. All registries have ended by then. Real
// clients pull by the usual names.
func TestAirGap(t *testing.T) {
	testenv.Extended(t)
	programs := []string{"docker-registry", "dockerd", "docker", "containerd", "ctr", "podman", "skopeo"}
	if !testenv.InNetwork(t, programs...) {
		return
	}
	k := &kitchen{t: t, repo: "library/site"}
	first := k.docker2(own(), 2, 1<<20) // Debian's skopeo writes OCI indexes anew
	second, err := mutate.AppendLayers(first, k.layer(types.DockerLayer, 100<<10))
	must(t, err)
	var images []*image
	for n, mine := range []v1.Image{first, second} {
		images = append(images, k.tag("docker.io", strconv.Itoa(n+1), k.index(types.DockerManifestList, mine, k.docker2(other(), 1, 1<<10)), mine))
	}
	registry := open(t, t.TempDir(), false)
	push(t, registry.addr, images...)
	online := serve(t, "--upstream", "docker.io=http://"+registry.addr)
	for name, carry := range map[string]func(t *testing.T, img *image, from, site *tidepool, offline func()){"export": carryByExport(t), "skopeo": carryBySkopeo(t)} {
		t.Run(name, func(t *testing.T) {
			site := serve(t, "--offline")
			for i, img := range images {
				pulling := clients
				if !testenv.Long && (name != "export" || i == 0) { // all clients pull the update that export has carried
					pulling = clients[1:2]
				}
				carry(t, img, online, site, func() {
					online.stop(t)
					registry.stop(t)
				})
				for _, c := range pulling {
					c.start(t, site.addr).pull(t, img)
				}
				registry.restart()
				online.restart()
			}
		})
	}
}

// carryByExport brings what the site does not have, in a signed file.
func carryByExport(t *testing.T) func(t *testing.T, img *image, from, site *tidepool, offline func()) {
	bin, err := program()
	must(t, err)
	env := []string{"HOME=" + t.TempDir()}
	medium := t.TempDir()
	private, public := keyPair(t, medium)
	have := filepath.Join(medium, "have.txt")
	return func(t *testing.T, img *image, from, site *tidepool, offline func()) {
		file := filepath.Join(medium, img.tag+".tar")
		run(t, env, bin, "inventory", "--server", "http://"+site.admin, "-o", have)
		run(t, env, bin, "export", "--from", "http://"+from.addr, "-o", file, img.ref(), "--have", have, "--sign-key", private)
		offline()
		run(t, env, bin, "import", "--to", "http://"+site.addr, file, "--verify-key", public)
		if fi, err := os.Stat(file); err != nil || img.tag == "2" && fi.Size() > 200<<10 {
			t.Errorf("the update has %d bytes, %v", fi.Size(), err)
		}
	}
}

// carryBySkopeo brings images by skopeo alone, in a directory.
func carryBySkopeo(t *testing.T) func(t *testing.T, img *image, from, site *tidepool, offline func()) {
	medium := t.TempDir()
	return func(t *testing.T, img *image, from, site *tidepool, offline func()) {
		dir := "dir:" + filepath.Join(medium, img.tag)
		run(t, nil, "skopeo", "copy", "--all", "--preserve-digests", "--src-tls-verify=false", "docker://"+from.addr+"/"+img.ref(), dir)
		offline()
		run(t, nil, "skopeo", "copy", "--all", "--preserve-digests", "--dest-tls-verify=false", dir, "docker://"+site.addr+"/"+img.ref())
	}
}

// indexed is an image for this platform in an index with another one.
func (k *kitchen) indexed(tag string, mine v1.Image) *image {
	return k.tag("docker.io", tag, k.index(types.OCIImageIndex, mine, k.oci(other(), types.OCILayer, 1, 1<<10)), mine)
}

// keyPair writes the keys that sign and verify, as openssl does.
func keyPair(t *testing.T, dir string) (private, public string) {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	open, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	private = mustWrite(t, filepath.Join(dir, "sign.key"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
	return private, mustWrite(t, filepath.Join(dir, "sign.pub"), string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: open})))
}

// TestAirGapManual runs the commands of docs/air-gap.md as they are written, but for the directories, and pulls what they
// have brought.
func TestAirGapManual(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/air-gap.md") // here, so that the test runs again when the page has changed
	must(t, err)
	if !testenv.InNetwork(t, "docker-registry", "openssl", "bash", "skopeo") {
		return
	}
	bin, err := program()
	must(t, err)
	dir := t.TempDir()
	registry := open(t, t.TempDir(), false)
	app := &kitchen{t: t, repo: "org/app"}
	alpine := &kitchen{t: t, repo: "library/alpine", seed: 1 << 32}
	push(t, registry.addr, alpine.indexed("3", alpine.oci(own(), types.OCILayer, 1, 1<<10)),
		app.indexed("1.4.2", app.oci(own(), types.OCILayer, 1, 1<<10)))
	conf := fmt.Sprintf("data: %s/online\nupstreams: {docker.io: {endpoints: [\"http://%s\"]}, ghcr.io: {endpoints: [\"http://%[2]s\"]}}\n",
		dir, registry.addr)
	mustWrite(t, filepath.Join(dir, "online.yaml"), conf)

	mustWrite(t, filepath.Join(dir, "images.txt"), "alpine:3\nghcr.io/org/app:~1.4\n")
	const ready = "until tidepool health; do sleep 0.1; done"
	const pull = "skopeo copy --src-tls-verify=false docker://127.0.0.1:5000/%s dir:got"
	const online = "export TIDEPOOL_CONFIG=$PWD/online.yaml"
	_, opening, _ := strings.Cut(string(text), "```sh\n")
	opening, _, _ = strings.Cut(opening, "\n```")
	first := strings.Split(opening, "\n")
	if len(first) != 3 {
		t.Fatalf("the page should open with an export, a server and an import, but has:\n%s", opening)
	}
	// Each site starts with an empty data directory and knows no registry, so it can serve only what it has imported.
	steps := []string{"set -e", "trap 'kill $(jobs -p) || true' EXIT",
		online, first[0], "unset TIDEPOOL_CONFIG", first[1], ready, first[2], fmt.Sprintf(pull, "docker.io/library/alpine:3"), "kill $!; wait",
		online, "tidepool serve &", ready}
	steps = append(steps, siteCommands(t, "--self"), "kill $!; wait; export TIDEPOOL_CONFIG=/etc/tidepool/config.yaml")
	for _, block := range airGapCommands(t, "A site without the installer", 2) {
		steps = append(steps, block)
		if strings.Contains(block, "tidepool serve") {
			steps = append(steps, ready)
		}
	}
	steps = append(steps, fmt.Sprintf(pull, "docker.io/library/alpine:3"), fmt.Sprintf(pull, "ghcr.io/org/app:1.4.2"))
	_, verifySignature, _ := strings.Cut(string(text), "\n$ tar ")
	verifySignature, _, _ = strings.Cut(verifySignature, "\n```")
	steps = append(steps, "ln -s /media/usb/site.tar", "tar "+strings.ReplaceAll(verifySignature, "\n$ ", "\n"))
	script := strings.Join(steps, "\n")
	for _, place := range []string{"/media/usb", "/etc/tidepool", "/var/lib/tidepool"} {
		must(t, os.MkdirAll(dir+place, 0o700))
		script = strings.ReplaceAll(script, place, dir+place)
	}
	must(t, os.Symlink(bin, filepath.Join(dir, "tidepool")))
	cmd := exec.Command("bash", "-c", script)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s\n%s", err, script, out)
	}
}
