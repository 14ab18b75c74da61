package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestUpgradeKeepsBucketsAndBackups has this version take over the bucket and a backup of the last release, and hand both back.
func TestUpgradeKeepsBucketsAndBackups(t *testing.T) {
	release := lastRelease(t)
	o := origintest.New()
	o.PutImage("library/base", "1", origintest.Spec{})
	flags := []string{"--hosted", hosted, "--upstream", "docker.io=" + origintest.Serve(t, o).URL}
	const rules = "push: {untagged: 8s, rules: [{on: '**:tick-*', newest: 1}, {on: '**', newest: 3}]}\n"
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), newStorage(t).text+rules)
	onNewDisk := func(binary string, more ...string) *tidepool {
		p := prepare(t, slices.Concat(flags, more)...)
		p.binary = binary
		p.restart()
		return p
	}
	k := &kitchen{t: t, repo: "app", seed: 72 << 32}
	const app = hosted + "/app"
	digests := map[string]string{}
	push := func(p *tidepool, tags ...string) {
		for _, tag := range tags {
			img := k.oci(own(), types.OCILayer, 1, 1<<10)
			must(t, crane.Push(img, p.addr+"/"+app+":"+tag, crane.Insecure))
			d, err := img.Digest()
			must(t, err)
			digests[tag] = d.String()
		}
	}
	command := func(p *tidepool, line ...string) string {
		return run(t, nil, p.Path, append(line, "--server", p.admin)...)
	}
	keeps := func(p *tidepool, tags ...string) {
		t.Helper()
		for range 2 {
			outdated := fmt.Sprint("tick-", len(digests))
			push(p, outdated, outdated+"-next")
			p.await(t, "retention has run", func() bool {
				all, err := crane.ListTags(p.addr+"/"+app, crane.Insecure)
				return err == nil && !slices.Contains(all, outdated)
			})
		}
		for _, tag := range tags {
			pushed(t, p.addr+"/"+app+":"+tag, digests[tag])
		}
		if out := command(p, "recall"); !strings.Contains(out, "GHSA-1") {
			t.Errorf("the recall is lost: %s", out)
		}
	}

	file := filepath.Join(t.TempDir(), "backup.tar")
	earlier := onNewDisk(release, "--config", conf)
	push(earlier, "f1", "e2", "d3")
	command(earlier, "export", "--pushed", "-o", file)
	command(earlier, "recall", "-y", "--because", "GHSA-1", app+"@sha256:"+strings.Repeat("0", 64))
	push(earlier, "c4", "b5")
	keeps(earlier)
	earlier.stop(t)

	current := onNewDisk("", "--config", conf)
	command(current, "import", file)
	keeps(current, "f1", "e2", "d3", "c4", "b5")
	command(current, "pin", "base:1")
	command(current, "warm", "--list", "prod", app+":b5")
	command(current, "export", "--pushed", "-o", file)
	current.stop(t)

	earlier = onNewDisk(release, "--config", conf)
	push(earlier, "a6")
	keeps(earlier, "f1", "c4", "b5", "a6")
	withoutBucket := onNewDisk(release)
	command(withoutBucket, "import", file)
	pushed(t, withoutBucket.addr+"/"+app+":b5", digests["b5"])
}
