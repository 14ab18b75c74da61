package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// savingCluster starts a member for each binary ("": this version) with access_if_down.
func savingCluster(t *testing.T, binaries ...string) (*cluster, []*guests) {
	t.Helper()
	g := newGuests(t)
	must(t, g.pool.Stop())
	conf := mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"),
		fmt.Sprintf("upstreams: {docker.io: {access: caller, access_for: 1s, access_if_down: 7d, realm: [%q]}}\n", g.URL))
	c := gather(t, 0, "", "--config", conf, "--drain", "0s")
	var all []*guests
	for _, c.binary = range binaries {
		member := *g
		member.pool = c.start("http://" + g.registry.addr)
		all = append(all, &member)
	}
	c.settle(len(all))
	return c, all
}

// beginOutage stops the registry, and returns when access_for has passed, so that only saved permissions count.
func (g *guests) beginOutage(t *testing.T) {
	t.Helper()
	g.registry.stop(t)
	stopped := time.Now()
	eventually(t, "access_for has passed", func() bool { return time.Since(stopped) > time.Second })
}

func TestRuntimesPullPrivateImagesAtAnyMemberDuringOutage(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	c, at := savingCluster(t, "", "", "")
	g := at[0]
	private := g.imgs[2]
	first := g.containerdAs(t)[0]
	g.pulled(t, first, private, "alice", "carol")
	must(t, first.pull(t, "", g.open))

	must(t, at[2].pool.Stop()) // it misses the denial
	g.grant("carol", "team/open")
	if at[1].craneAs(t).pull(t, "carol", private) == nil {
		t.Fatal("carol pulled the image after her access was revoked")
	}
	g.beginOutage(t)
	at[2].pool.restart()
	c.settle(3)

	// Each runtime is the first client of one member, which has to get the content from the others.
	for i, ways := range [][]wayIn{{first}, {at[1].podmanAs(t)}, {at[2].containerdAs(t)[0], at[2].podmanAs(t)}} {
		for _, way := range ways {
			at[i].pulled(t, way, private, "alice")
			if err := way.pull(t, "", g.open); err != nil {
				t.Errorf("%s at member %d cannot pull the public image: %v", way.name, i, err)
			}
		}
		for _, user := range []string{"carol", ""} {
			if ways[0].pull(t, user, private) == nil {
				t.Errorf("%s at member %d pulled the private image as %q, want a failure", ways[0].name, i, user)
			}
		}
	}
}

// TestUpgradeKeepsSavedPermissions runs the last release beside this version, and upgrades it during an outage.
func TestUpgradeKeepsSavedPermissions(t *testing.T) {
	release := lastRelease(t)
	c, at := savingCluster(t, release, "", "")
	earlier := at[0]
	private := earlier.imgs[0]
	earlier.pulled(t, earlier.craneAs(t), private, "alice")
	must(t, earlier.craneAs(t).pull(t, "", earlier.open))
	at[1].pulled(t, at[1].craneAs(t), private, "carol")
	at[2].pool.await(t, "the permission has spread", func() bool {
		files, _ := filepath.Glob(filepath.Join(at[2].pool.data, "*", "permissions.jsonl"))
		return len(files) == 1 && strings.Contains(read(t, files[0]), `"target"`)
	})
	earlier.beginOutage(t)
	earlier.pulled(t, earlier.craneAs(t), private, "alice")
	at[2].pulled(t, at[2].craneAs(t), private, "carol")

	earlier.pool.binary = ""
	for range 2 { // the second start reads what this version has saved
		must(t, earlier.pool.Stop())
		earlier.pool.restart()
		c.settle(3)
		earlier.pulled(t, earlier.craneAs(t), private, "alice", "carol", "")
		must(t, earlier.craneAs(t).pull(t, "", earlier.open))
	}
}
