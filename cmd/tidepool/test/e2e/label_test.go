package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// TestLabelsKeepClustersApart has a member of one cluster take over the gossip address of a dead member of another, which has
// the same secret: a pod gets the address of a pod. The other looks for its dead member there.
func TestLabelsKeepClustersApart(t *testing.T) {
	testenv.NeedsLong(t)
	needs(t)
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte("a secret that two clusters have, of more than 16 bytes\n"), 0o600))
	start := func(label, at string, args ...string) *tidepool {
		p := prepare(t, append([]string{"--cluster-bind", at, "--cluster-secret-file", secret}, args...)...)
		p.env = []string{"TIDEPOOL_CLUSTER_LABEL=" + label}
		p.restart()
		return p
	}
	first, taken := address(t), address(t)
	stays := start("cache/one", first)
	dies := start("cache/one", taken, "--join", first)
	eventually(t, "the first cluster has two members", func() bool { return ready(stays) == 2 && ready(dies) == 2 })
	must(t, dies.Cmd.Process.Kill())
	dies.wait(t)
	eventually(t, "the death is known", func() bool { return ready(stays) == 1 })

	other := start("cache/two", taken)
	eventually(t, "they have met", func() bool {
		return strings.Contains(programtest.Tail(other.Log), "another label") || ready(stays) > 1 || ready(other) > 1
	})
	if a, b := ready(stays), ready(other); a != 1 || b != 1 {
		t.Errorf("the two clusters have merged: their members see %d and %d", a, b)
	}
}
