package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// noAdmin keeps setup from asking a server of this machine for its imports.
const noAdmin = "TIDEPOOL_ADMIN=off"

// readsHosts is a configuration with which containerd reads hosts.toml files.
const readsHosts = "version = 2\n[plugins.'io.containerd.grpc.v1.cri'.registry]\nconfig_path = '/etc/containerd/certs.d'\n"

// freshMachine returns the root of a machine with this one's files in /etc, and a function that runs a command there.
func freshMachine(t *testing.T) (root string, in func(args ...string) (string, error)) {
	t.Helper()
	root = t.TempDir()
	run(t, nil, "cp", "-a", "/etc", root)
	for _, dir := range []string{"docker", "containerd/certs.d", "containers/registries.conf.d", "containers/certs.d"} {
		must(t, os.RemoveAll(filepath.Join(root, "etc", dir)))
		must(t, os.MkdirAll(filepath.Join(root, "etc", dir), 0o755))
	}
	mustWrite(t, filepath.Join(root, "etc/containerd/config.toml"), readsHosts)
	env := []string{"TMPDIR=" + root, "HOME=" + filepath.Join(root, "home"), "XDG_RUNTIME_DIR=" + root, noAdmin,
		"DOCKER_HOST=unix://" + root + "/none.sock"}
	return root, func(args ...string) (string, error) {
		return try(env, "unshare", append([]string{"--mount", "sh", "-c", `mount --bind "$0/etc" /etc && exec "$@"`, root}, args...)...)
	}
}

// TestSetupLine has somebody configure clients who has nothing but the line that the server's operator got from setup. This machine
// does not trust the authority of the server's certificate.
func TestSetupLine(t *testing.T) {
	testenv.Extended(t)
	needs(t, "curl", "containerd", "ctr", "skopeo", "dockerd", "docker")
	needsRoot(t)
	const ref = "docker.io/library/app:1"
	registry, digest := app(t, "library/app", 0)
	at, dir := address(t), t.TempDir()
	bin, err := program()
	must(t, err)
	run(t, nil, bin, "cert", "--dir", dir, "127.0.0.1")
	cert, key := filepath.Join(dir, "127.0.0.1/tls.crt"), filepath.Join(dir, "127.0.0.1/tls.key")
	config := mustWrite(t, filepath.Join(dir, "config.yaml"), "access: {url: 'https://"+at+"', tls_cert: "+cert+", tls_key: "+key+"}\n")
	serve(t, "--config", config, "--upstream", "docker.io=http://"+registry, "--listen", at)

	lineFor := func(client string) string {
		said, err := try([]string{noAdmin}, "sh", "-c", `exec "$@" 2>&1`, "sh", bin, "setup", client, "--config", config)
		must(t, err)
		return strings.Replace(regexp.MustCompile(`curl .*`).FindString(said), "| sudo sh", "| sh", 1)
	}
	root, in := freshMachine(t)
	forged := regexp.MustCompile(`sha256//.`).ReplaceAllString(lineFor("podman"), "sha256//_")
	if out, _ := in("sh", "-c", forged); out != "" || len(glob(t, filepath.Join(root, conf))) > 0 {
		t.Errorf("a server with another key was believed: %s", out)
	}
	for _, client := range []string{"containerd", "podman", "docker"} {
		for range 2 {
			if out, err := in("sh", "-c", lineFor(client)); err != nil {
				t.Fatalf("%s: %s %v", client, out, err)
			}
		}
	}
	c := startContainerd(t, "127.0.0.1:1").(containerd)
	if _, err := in("ctr", "-a", c.socket, "content", "fetch", "--hosts-dir", "/"+certsDir, ref); err != nil {
		t.Errorf("containerd: %v", err)
	}
	checkBlobs(t, c.blobs, digest)
	if _, err := in("skopeo", "--insecure-policy", "copy", "-q", "docker://"+ref, "dir:"+t.TempDir()); err != nil {
		t.Errorf("podman's files: %v", err)
	}
	d := startDockerdIn(t, filepath.Join(root, "etc/docker"), at)
	if _, err := try(nil, "docker", "-H", d.host, "pull", "-q", ref); err != nil {
		t.Errorf("docker: %v", err)
	}

	mustWrite(t, filepath.Join(root, conf), "# mine\n")
	if out, err := in("sh", "-c", lineFor("podman")); err == nil || !strings.Contains(out+err.Error(), "add these lines") {
		t.Errorf("%s %v", out, err)
	}
	for client, file := range map[string]string{"containerd": certsDir + "/docker.io/hosts.toml", "docker": "etc/docker/daemon.json"} {
		if out, err := in("sh", "-c", lineFor(client)+" -s -- --undo"); err != nil || len(glob(t, filepath.Join(root, file))) > 0 {
			t.Errorf("%s: %s %v", client, out, err)
		}
	}
	if text, err := os.ReadFile(filepath.Join(root, conf)); err != nil || string(text) != "# mine\n" {
		t.Errorf("a file that was there was changed: %s %v", text, err)
	}
}

// An installer without the CA would remove it from clients that have it. Public CAs' chains lack their root, and clients trust those already.
func TestInstallerHasAPrivateCAThatTheServerTrusts(t *testing.T) {
	needs(t, "curl")
	dir := t.TempDir()
	bin, err := program()
	must(t, err)
	run(t, nil, bin, "cert", "--dir", dir, "tidepool.test")
	ca := filepath.Join(dir, "ca.crt")
	chain := read(t, filepath.Join(dir, "tidepool.test/tls.crt"))
	for cert, want := range map[string]bool{chain: true, strings.Replace(chain, read(t, ca), "", 1): false} {
		p := prepare(t, "--tls-cert", mustWrite(t, filepath.Join(t.TempDir(), "tls.crt"), cert), "--tls-key", filepath.Join(dir, "tidepool.test/tls.key"))
		p.env = []string{"SSL_CERT_FILE=" + ca}
		p.restart()
		script := run(t, nil, "curl", "-sSfk", "--noproxy", "*", "https://"+p.addr+"/setup/containerd")
		if got := strings.Contains(script, "BEGIN CERTIFICATE"); got != want {
			t.Errorf("with %d certificates in the chain, the installer has the CA: %v", strings.Count(cert, "BEGIN"), got)
		}
	}
}

// The certificate is of a company's CA, and its chain lacks the root.
func TestInstallerChangesNothingUnlessTheHostTrustsTheServer(t *testing.T) {
	testenv.Extended(t)
	needs(t, "curl", "skopeo")
	needsRoot(t)
	registry, _ := app(t, "library/app", 0)
	dir := t.TempDir()
	bin, err := program()
	must(t, err)
	run(t, nil, bin, "cert", "--dir", dir, "127.0.0.1")
	ca := filepath.Join(dir, "ca.crt")
	leaf := mustWrite(t, filepath.Join(dir, "leaf.crt"), strings.Replace(read(t, filepath.Join(dir, "127.0.0.1/tls.crt")), read(t, ca), "", 1))
	at := address(t)
	p := prepare(t, "--upstream", "docker.io=http://"+registry, "--listen", at, "--tls-cert", leaf, "--tls-key", filepath.Join(dir, "127.0.0.1/tls.key"),
		"--config", mustWrite(t, filepath.Join(dir, "config.yaml"), "access: {url: 'https://"+at+"'}\n"))
	p.env = []string{"SSL_CERT_FILE=" + ca}
	p.restart()
	root, in := freshMachine(t)
	line := "curl -sSfk --noproxy '*' https://" + at + "/setup/podman/fallback | sh"
	if out, err := in("sh", "-c", line); err == nil || !strings.Contains(out+err.Error(), "install the root certificate") ||
		len(glob(t, filepath.Join(root, conf))) > 0 {
		t.Fatalf("on a host that does not trust the server: %s %v", out, err)
	}

	own := filepath.Join(root, "etc/containers/certs.d", at, "ca.crt")
	must(t, os.MkdirAll(filepath.Dir(own), 0o755))
	mustWrite(t, own, read(t, ca))
	if out, err := in("sh", "-c", line); err != nil || strings.Contains(out, "403") {
		t.Fatalf("with the CA in Podman's directory: %s %v", out, err)
	}
	if _, err := in("skopeo", "--insecure-policy", "copy", "-q", "docker://docker.io/library/app:1", "dir:"+t.TempDir()); err != nil {
		t.Error(err)
	}
	if text := read(t, filepath.Join(root, conf)); !strings.Contains(text, `location = "ghcr.io"`) {
		t.Errorf("Podman does not fall back:\n%s", text)
	}
}
