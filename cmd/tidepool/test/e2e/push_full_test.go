package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestPushToFullDisk has clients push more than the disk budget. They must stop at once and show the reason, and pulls go on.
func TestPushToFullDisk(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	pool := serve(t, "--hosted", hosted, "--disk", "8MiB")
	k := &kitchen{t: t, repo: "app", seed: 42 << 32}
	small, large := k.oci(own(), types.OCILayer, 1, 1<<20), k.oci(own(), types.OCILayer, 1, 20<<20)
	at := func(repo string) string { return pool.addr + "/" + hosted + "/" + repo + ":v1" }
	must(t, crane.Push(small, at("small"), crane.Insecure))
	archive := filepath.Join(t.TempDir(), "image.tar")
	must(t, crane.Save(large, at("large"), archive))
	clients := map[string]func() error{}
	if d, ok := startDockerd(t, pool.addr).(docker); ok {
		run(t, nil, "docker", "-H", d.host, "load", "-q", "-i", archive)
		clients["docker"] = func() error {
			_, err := try(nil, "docker", "-H", d.host, "push", "-q", at("large"))
			return err
		}
	}
	clients["skopeo"] = func() error {
		needs(t, "skopeo")
		_, err := try([]string{"TMPDIR=" + t.TempDir()}, "skopeo", "--insecure-policy", "copy", "--dest-tls-verify=false", "docker-archive:"+archive, "docker://"+at("large"))
		return err
	}
	for name, push := range clients {
		began := time.Now()
		err := push()
		if err == nil || !strings.Contains(err.Error(), "disk of this registry is full") {
			t.Errorf("%s: %v", name, err)
		}
		t.Logf("%s ended after %v", name, time.Since(began))
	}
	if _, out := pool.tells(t, "status"); strings.Contains(out, "critical") {
		t.Errorf("want no critical problem after a push that could never fit, got\n%s", out)
	}
	digest, err := small.Digest()
	must(t, err)
	pushed(t, at("small"), digest.String())
	must(t, crane.Push(k.oci(own(), types.OCILayer, 1, 1<<20), at("small2"), crane.Insecure)) // nothing is left of what was refused

	must(t, crane.Push(k.oci(own(), types.OCILayer, 1, 4<<20), at("medium"), crane.Insecure))
	if crane.Push(k.oci(own(), types.OCILayer, 1, 4<<20), at("medium2"), crane.Insecure) == nil {
		t.Fatal("10 MiB were pushed to a disk of 8 MiB, want an error")
	}
	pool.says(t, "status", func(out string) bool { return strings.Contains(out, "Pushes are rejected for lack of space") })
}
