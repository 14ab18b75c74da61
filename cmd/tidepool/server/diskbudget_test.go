package server

import (
	"os"
	"path/filepath"
	"testing"

	_ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestShareOfFree checks that a budget that is a share of the free space does not become smaller with each start,
// although the store itself uses some of that space.
func TestShareOfFree(t *testing.T) {
	const held = 4 << 20
	cfg := config.Default()
	cfg.Data = filepath.Join(t.TempDir(), "data")
	cfg.Disk = config.Budget{Percent: 50, OfFree: true}
	first := diskBudget(cfg)
	if total := config.Space(cfg.Data); first < 1 || first > total/2 {
		t.Errorf("half of what is free of %d bytes is %d", total, first)
	}
	if err := os.WriteFile(filepath.Join(cfg.Data, "blob"), make([]byte, held), 0o600); err != nil {
		t.Fatal(err)
	}
	if again := diskBudget(cfg); again != first {
		t.Errorf("at the next start it is %d, and was %d", again, first)
	}
	if n := taken(cfg.Data); n < held || n > 2*held {
		t.Errorf("%d bytes take %d", held, n)
	}
	cfg.Disk.Bytes = 1000
	if most := diskBudget(cfg); most != min(1000, first) {
		t.Errorf("at most 1000 bytes are %d", most)
	}
	cfg.Data = "/proc/nowhere"
	if none := diskBudget(cfg); none < 1 {
		t.Errorf("where there is no room, the store would choose itself: %d", none)
	}
}

func TestClaimLimitsTheBudgetOnlyInADirectoryOfAnotherFileSystem(t *testing.T) {
	cfg := config.Default()
	cfg.Data = t.TempDir()
	cfg.Disk = config.Budget{Percent: 80}
	t.Setenv(claimVariable, "10MiB")
	if got := diskBudget(cfg); got > 8<<20 || got < 7<<20 {
		t.Errorf("the budget is %d, want 80%% of the claim", got)
	}
	const mounts = `30 20 8:1 /var/lib/rancher/k3s/storage/pvc-1 /directory rw - ext4 /dev/sda1 rw
31 20 8:16 / /dedicated rw - ext4 /dev/sdb rw
32 20 8:32 / /covered rw - ext4 /dev/sdc rw
33 32 8:1 /volumes/1 /covered rw - ext4 /dev/sda1 rw
`
	for dir, want := range map[string]bool{"/directory": false, "/dedicated": true, "/covered": false} {
		if got := isWholeFileSystem(mounts, dir); got != want {
			t.Errorf("%s is a whole file system: %t, want %t", dir, got, want)
		}
	}
}
