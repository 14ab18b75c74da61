package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// TestUpgradeKeepsForwarding has real clients push, mount, list and pull at every member of a cluster in which first two members and then
// one run the last release. Each repository has another owner, so requests are forwarded in both directions.
func TestUpgradeKeepsForwarding(t *testing.T) {
	release := lastRelease(t)
	needs(t, "crane", "skopeo")
	config := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(config, []byte("aliases: [{from: old.test/**, to: "+hosted+"/**}]"), 0o600))
	c := gather(t, 0, nowhere, "--hosted", hosted, "--config", config, "--log-level", "warn")
	c.start(nowhere)
	c.binary = release
	c.start(nowhere)
	c.start(nowhere)
	c.settle(3)

	k := &kitchen{t: t, repo: "team/app", seed: 41 << 32}
	img := k.oci(own(), types.OCILayer, 2, 1<<10)
	digest, err := img.Digest()
	must(t, err)
	blob, err := img.ConfigName()
	must(t, err)
	layout := filepath.Join(t.TempDir(), "layout")
	must(t, crane.SaveOCI(img, layout))
	skopeo := func(from, to string) {
		run(t, []string{"TMPDIR=" + t.TempDir()}, "skopeo", "--insecure-policy", "copy", "-q",
			"--src-tls-verify=false", "--dest-tls-verify=false", from, to)
	}
	tryAll := func(team string) {
		for i, m := range c.members {
			for _, registry := range []string{hosted, "old.test"} {
				repo := fmt.Sprintf("%s/%s/%s-%d", registry, team, registry, i)
				skopeo("oci:"+layout, "docker://"+m.addr+"/"+repo+":v1")
				run(t, nil, "crane", "copy", m.addr+"/"+repo+":v1", m.addr+"/"+repo+"-copy:v1")
				source := strings.Replace(repo, "old.test", hosted, 1)
				res, err := http.Post("http://"+m.addr+"/v2/"+repo+"-mount/blobs/uploads/?mount="+blob.String()+"&from="+source, "", nil)
				must(t, err)
				must(t, res.Body.Close())
				if want := "/v2/" + repo + "-mount/blobs/" + blob.String(); res.Header.Get("Location") != want {
					t.Errorf("a mount at member %d got %s to %s, want %s", i, res.Status, res.Header.Get("Location"), want)
				}
				for _, other := range c.members {
					pushed(t, other.addr+"/"+repo+"-copy:v1", digest.String())
					if tags, err := crane.ListTags(other.addr+"/"+repo, crane.Insecure); err != nil || !slices.Equal(tags, []string{"v1"}) {
						t.Errorf("%s has the tags %q (%v), want v1", repo, tags, err)
					}
				}
				skopeo("docker://"+c.members[(i+1)%3].addr+"/"+repo+"-copy:v1", "dir:"+t.TempDir())
			}
		}
	}
	tryAll("two-old")
	c.members[1].stop(t)
	c.members[1].binary = ""
	c.members[1].restart()
	c.settle(3)
	tryAll("one-old")
}
