package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestContainerdDoesNotBypassARecall uses the hosts.toml of the Helm chart, with a registry that containerd can reach directly.
func TestContainerdDoesNotBypassARecall(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	needsRoot(t)
	registry, digest := app(t, "org/app", 0)
	pool := serve(t, "--upstream", registry+"=http://"+registry)
	root := machine(t, pool.addr, []string{"containerd"}, "--second-address", pool.addr, "--registry", registry, "--fallback")
	c := startContainerd(t, "127.0.0.1:1").(containerd)
	bin, err := program()
	must(t, err)
	byTag, byDigest := registry+"/org/app:1", registry+"/org/app@"+digest
	run(t, nil, bin, "recall", byDigest, "--because", "GHSA-1", "--yes", "--server", pool.admin)
	for _, name := range []string{byTag, byDigest} {
		if err := c.fetch(root, name); err == nil || !strings.Contains(err.Error(), "300 recalled: GHSA-1") {
			t.Errorf("%s: got %v, want the reason of the recall", name, err)
		}
	}
	pool.stop(t)
	if err := c.fetch(root, byTag); err != nil {
		t.Errorf("want a fallback to the registry while tidepool is down: %v", err)
	}
}

// TestCosignSignsPushedImages pushes, signs and deploys at different members, with both of cosign's formats.
func TestCosignSignsPushedImages(t *testing.T) {
	testenv.Extended(t)
	cosign := cmp.Or(os.Getenv("COSIGN_BINARY"), "cosign")
	if !testenv.InNetwork(t, cosign, "containerd", "ctr") { // cosign must not reach Sigstore
		return
	}
	dir := t.TempDir()
	env := []string{"HOME=" + dir, "DOCKER_CONFIG=" + dir, "COSIGN_PASSWORD="}
	key := filepath.Join(dir, "cosign")
	run(t, env, cosign, "generate-key-pair", "--output-key-prefix", key)
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	must(t, err)
	config := mustWrite(t, filepath.Join(dir, "config.yaml"), fmt.Sprintf(`
upstreams: {docker.io: {push: true}}
access: {htpasswd: %q, rules: [{who: anyone, may: [pull, admin]}, {who: "user:ci", may: push}]}
admit: {rules: [{on: [apps.test/**, docker.io/**], signed_by: [{key_file: %s.pub}]}]}
`, mustWrite(t, filepath.Join(dir, "users"), "ci:"+string(hash)+"\n"), key))
	c := gather(t, 3, origintest.Serve(t, origintest.New()).URL, "--hosted", hosted, "--config", config)
	node := startContainerd(t, "127.0.0.1:1").(containerd)
	deploy := func(m *tidepool, name string) error {
		_, err := try(nil, "ctr", "-a", node.socket, "content", "fetch", "--plain-http", m.addr+"/"+name)
		return err
	}
	k := &kitchen{t: t, repo: "team/app", seed: 42 << 32}
	for _, repo := range []string{hosted + "/team/app", "docker.io/team/app"} {
		for i, signer := range c.members {
			name, image := fmt.Sprint(repo, ":", i), k.oci(own(), types.OCILayer, 1, 1<<10)
			digest, err := image.Digest()
			must(t, err)
			pusher, login := c.members[(i+1)%len(c.members)], crane.WithAuth(&authn.Basic{Username: "ci", Password: "secret"})
			must(t, crane.Push(image, pusher.addr+"/"+name, crane.Insecure, login))
			for _, m := range c.members {
				if err := deploy(m, name); err == nil || !strings.Contains(err.Error(), "not signed") {
					t.Errorf("%s before it is signed: got %v, want a denial", name, err)
				}
			}
			run(t, env, cosign, "sign", "--yes", "--key", key+".key", "--use-signing-config=false", "--tlog-upload=false",
				fmt.Sprint("--new-bundle-format=", i > 0), "--registry-username", "ci", "--registry-password", "secret",
				signer.addr+"/"+repo+"@"+digest.String())
			for _, m := range c.members {
				must(t, deploy(m, name))
				pushed(t, m.addr+"/"+name, digest.String())
			}
			unsigned := pusher.addr + "/" + repo + ":unsigned"
			must(t, crane.Push(k.oci(own(), types.OCILayer, 1, 1<<10), unsigned, crane.Insecure, login))
		}
	}

	// A backup has the unsigned images too, although it is made without the push permission.
	bin, err := program()
	must(t, err)
	run(t, env, bin, "export", "--pushed", "-o", filepath.Join(dir, "backup.tar"), "--server", c.members[0].admin)

	site := serve(t, "--hosted", hosted, "--offline", "--config", mustWrite(t, filepath.Join(dir, "site.yaml"),
		"admit: {rules: [{on: [apps.test/**, docker.io/**], signed_by: [{key_file: "+key+".pub}]}]}"))
	run(t, env, bin, "import", filepath.Join(dir, "backup.tar"), "--server", site.admin)
	for _, repo := range []string{hosted + "/team/app", "docker.io/team/app"} {
		must(t, errors.Join(deploy(site, repo+":0"), deploy(site, repo+":1")))
		if err := deploy(site, repo+":unsigned"); err == nil || !strings.Contains(err.Error(), "not signed") {
			t.Errorf("%s at an offline site: got %v, want a denial of the unsigned image", repo, err)
		}
	}
}
