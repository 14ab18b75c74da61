package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestCertOfClients has clients pull over TLS from a tidepool with a certificate of `tidepool cert`. Server and clients are
// configured by the commands that it printed. They use another address than 127.0.0.1, where docker verifies no
// certificate.
func TestCertOfClients(t *testing.T) {
	testenv.NeedsLong(t)
	programs := []string{"dockerd", "docker", "containerd", "ctr", "podman", "skopeo"}
	needs(t, programs...)
	needsRoot(t)
	bin, err := program()
	must(t, err)
	if !testenv.InNetwork(t, programs...) {
		return
	}
	const elsewhere, ref = "10.99.0.1", "docker.io/library/app:1"
	run(t, nil, "ip", "address", "add", elsewhere+"/32", "dev", "lo")
	registry, digest := app(t, "library/app", 0)
	at := strings.Replace(address(t), "127.0.0.1", elsewhere, 1)

	home := t.TempDir()
	out := run(t, []string{"HOME=" + home, "XDG_CONFIG_HOME=" + home}, bin, "cert", "--dir", filepath.Join(home, "tls"), "--listen", at, elsewhere)
	serve(t, append(printed(t, out, "tidepool serve "), "--listen", at, "--upstream", "docker.io=http://"+registry)...)
	root := t.TempDir()
	certs := "--src-cert-dir=" + filepath.Join(root, "etc/containers/certs.d", at)
	setUp(t, root, "podman", "--write", "--address", "https://"+at)
	if _, err := skopeoBy(root, "copy", "-q", "docker://"+ref, "dir:"+t.TempDir()); err == nil || !strings.Contains(err.Error(), "unknown authority") {
		t.Errorf("a client that does not trust the authority yet: %v", err)
	}
	for _, client := range []string{"docker", "containerd", "podman"} {
		setUp(t, root, client, printed(t, out, "tidepool setup "+client+" ")...)
	}

	t.Run("docker", func(t *testing.T) {
		d := startDockerdIn(t, filepath.Join(root, "etc/docker"), at)
		run(t, nil, "docker", "-H", d.host, "pull", "-q", at+"/"+ref) // by this name from nowhere else
	})
	t.Run("containerd", func(t *testing.T) {
		c := startContainerd(t, "127.0.0.1:1").(containerd)
		must(t, c.fetch(root, ref))
		checkBlobs(t, c.blobs, digest)
	})
	t.Run("podman", func(t *testing.T) {
		p := newPodman(t, at).(podman)
		p.env[0] = "CONTAINERS_REGISTRIES_CONF=" + filepath.Join(root, conf)
		policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
		p.run(t, "pull", "-q", "--signature-policy", policy, strings.Replace(certs, "--src-cert-dir", "--cert-dir", 1), ref)
	})
	t.Run("skopeo", func(t *testing.T) {
		_, err := skopeoBy(root, "copy", "-q", certs, "docker://"+ref, "dir:"+t.TempDir())
		must(t, err)
	})
}

// printed returns the arguments of a command in the output of another, after its beginning.
func printed(t *testing.T, out, command string) []string {
	t.Helper()
	_, rest, ok := strings.Cut(out, command)
	if !ok {
		t.Fatalf("there is no %q in:\n%s", command, out)
	}
	line, _, _ := strings.Cut(rest, "\n")
	return strings.Fields(line)
}
