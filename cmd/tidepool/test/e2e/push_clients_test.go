package e2e

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// hosted is tidepool's own registry in these tests.
const hosted = "apps.test"

// TestPushClients has each client push an image to a registry of tidepool's own, and pulls it by another program. The
// manifest must be the one that the client has.
func TestPushClients(t *testing.T) {
	t.Parallel()
	pool := serve(t, "--hosted", hosted)
	k := &kitchen{t: t, repo: "team/app", seed: 40 << 32}
	mine := k.oci(own(), types.OCILayer, 3, 1<<20)
	img := k.tag(hosted, "v1", mine, mine)
	layout := filepath.Join(t.TempDir(), "layout")
	must(t, crane.SaveOCI(mine, layout))
	at := func(repo string) string { return pool.addr + "/" + hosted + "/" + repo + ":v1" }

	t.Run("skopeo", func(t *testing.T) {
		needs(t, "skopeo")
		run(t, []string{"TMPDIR=" + t.TempDir()}, "skopeo", "--insecure-policy", "copy", "-q", "--dest-tls-verify=false", "oci:"+layout, "docker://"+at("by/skopeo"))
		pushed(t, at("by/skopeo"), img.digest)
		// The same layers again, from a repository that skopeo remembers.
		run(t, []string{"TMPDIR=" + t.TempDir()}, "skopeo", "--insecure-policy", "copy", "-q", "--src-tls-verify=false", "--dest-tls-verify=false",
			"docker://"+at("by/skopeo"), "docker://"+at("by/skopeo2"))
		pushed(t, at("by/skopeo2"), img.digest)
	})
	t.Run("crane", func(t *testing.T) {
		must(t, crane.Push(mine, at("by/crane"), crane.Insecure))
		pushed(t, at("by/crane"), img.digest)
		must(t, crane.Copy(at("by/crane"), at("by/crane2"), crane.Insecure))
		pushed(t, at("by/crane2"), img.digest)
	})
	t.Run("podman", func(t *testing.T) {
		testenv.Extended(t)
		p := newPodman(t, pool.addr).(podman)
		policy := mustWrite(t, filepath.Join(p.dir, "policy.json"), anySignature)
		archive := filepath.Join(t.TempDir(), "image.tar")
		must(t, crane.Save(mine, at("by/podman"), archive))
		p.run(t, "load", "-q", "--signature-policy", policy, "-i", archive)
		file := filepath.Join(t.TempDir(), "digest")
		p.run(t, "push", "-q", "--tls-verify=false", "--signature-policy", policy, "--digestfile", file, at("by/podman"))
		digest, err := os.ReadFile(file)
		must(t, err)
		pushed(t, at("by/podman"), string(digest))
	})
	t.Run("docker", func(t *testing.T) {
		testenv.Extended(t)
		d := startDockerd(t, pool.addr).(docker)
		archive := filepath.Join(t.TempDir(), "image.tar")
		must(t, crane.Save(mine, at("by/docker"), archive))
		run(t, nil, "docker", "-H", d.host, "load", "-q", "-i", archive)
		run(t, nil, "docker", "-H", d.host, "push", "-q", at("by/docker"))
		var got []inspected
		mustJSON(t, run(t, nil, "docker", "-H", d.host, "image", "inspect", at("by/docker")), &got)
		_, digest, _ := strings.Cut(got[0].RepoDigests[0], "@")
		pushed(t, at("by/docker"), digest)
		run(t, nil, "docker", "-H", d.host, "tag", at("by/docker"), at("by/docker2")) // mounts the layers
		run(t, nil, "docker", "-H", d.host, "push", "-q", at("by/docker2"))
		pushed(t, at("by/docker2"), digest)
	})
	t.Run("containerd", func(t *testing.T) {
		testenv.Extended(t)
		c := startContainerd(t, pool.addr).(containerd)
		archive := filepath.Join(t.TempDir(), "image.tar")
		run(t, []string{"TMPDIR=" + t.TempDir()}, "skopeo", "--insecure-policy", "copy", "-q", "oci:"+layout, "oci-archive:"+archive+":v1")
		run(t, nil, "ctr", "-a", c.socket, "images", "import", "--no-unpack", "--base-name", at("by/ctr")[:len(at("by/ctr"))-3], archive)
		run(t, nil, "ctr", "-a", c.socket, "images", "push", "--plain-http", at("by/ctr"))
		pushed(t, at("by/ctr"), img.digest)
	})
}

// pushed checks that an image is there whole, and has a digest.
func pushed(t *testing.T, ref, digest string) {
	t.Helper()
	// crane would leave a connection open for each call, and a client may have only so many.
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	img, err := crane.Pull(ref, crane.Insecure, crane.WithTransport(transport))
	must(t, err)
	got, err := img.Digest()
	must(t, err)
	if got.String() != digest {
		t.Errorf("%s is %s, want %s", ref, got, digest)
	}
	must(t, crane.SaveOCI(img, t.TempDir()))
}
