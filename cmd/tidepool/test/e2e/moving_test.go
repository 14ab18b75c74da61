package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestMovingFromDistribution follows docs/moving.md, with a registry of distribution's whose images are in a bucket.
func TestMovingFromDistribution(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needs(t, "docker-registry", "crane")
	s := newStorage(t)
	old := &registry{t: t, addr: address(t)}
	old.conf = mustWrite(t, filepath.Join(t.TempDir(), "registry.yml"), fmt.Sprintf(`version: 0.1
storage:
  s3: {bucket: images, region: us-east-1, regionendpoint: "http://%s", accesskey: tidepool, secretkey: %q}
  redirect: {disable: true}
http: {addr: %q, secret: x}
`, s.addr, storageSecret, old.addr))
	alone := func(cmd *exec.Cmd) { cmd.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true"} } // without this machine's settings
	old.process = start(t, alone, "docker-registry", "serve", old.conf)
	old.await(t, "distribution answers", func() bool { return answers("http://" + old.addr + "/v2/") })
	k := &kitchen{t: t, repo: "app", seed: 72 << 32}
	base, second := k.oci(own(), types.OCILayer, 2, 1<<10), k.oci(other(), types.OCILayer, 1, 1<<10)
	digest := func(image interface{ Digest() (v1.Hash, error) }) string {
		d, err := image.Digest()
		must(t, err)
		return d.String()
	}
	for tag, image := range map[string]v1.Image{"1": base, "latest": base, "other": second} {
		must(t, crane.Push(image, old.addr+"/acme/app:"+tag, crane.Insecure))
	}

	bin, err := program()
	must(t, err)
	text := strings.NewReplacer("127.0.0.1:5002", old.addr, "/etc/tidepool/bucket-secret", s.secret).Replace(run(t, nil, bin, "config", "import", old.conf))
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), text)
	pool := serve(t, "--config", conf)
	app := pool.addr + "/acme/app:"
	pushed(t, app+"1", digest(base))
	layers, err := k.oci(own(), types.OCILayer, 1, 1<<10).Layers()
	must(t, err)
	next, err := mutate.AppendLayers(base, layers...) // its other layers are not sent, because the old registry has them
	must(t, err)
	must(t, crane.Push(next, app+"latest", crane.Insecure))
	to, err := name.NewTag(app+"index", name.Insecure)
	must(t, err)
	must(t, remote.WriteIndex(to, k.index(types.OCIImageIndex, next, second)))
	pushed(t, app+"latest", digest(next))

	manual := read(t, "../../../../docs/moving.md")
	loop := regexp.MustCompile(`(?s)failed=\nrepos=\$\(crane catalog 127.0.0.1:5002.*?false; }`).FindString(manual)
	loop = strings.NewReplacer("127.0.0.1:5002", old.addr, "TIDEPOOL/registry.corp", pool.addr+"/registry.local").Replace(loop)
	run(t, []string{"HOME=" + t.TempDir()}, "sh", "-ec", loop)
	old.Kill()
	mustWrite(t, conf, strings.Replace(text, "default_upstream: both.", "default_upstream: ", 1))
	app = serve(t, "--config", conf).addr + "/acme/app:"
	for tag, image := range map[string]v1.Image{"1": base, "latest": next, "index": next, "other": second} {
		pushed(t, app+tag, digest(image))
	}
}
