//go:build unix

package download

import (
	"testing"
	"time"
)

func TestOnlyDownloadsThatKeepTheCPUsBusyAreNotSplit(t *testing.T) {
	const busy = 24 * time.Hour
	for _, c := range []struct {
		name      string
		own, all  int64 // bytes per second
		cpu       time.Duration
		wantSplit bool
	}{
		{"fast and idle", 150e6, 150e6, 0, true},
		{"fast and busy", 150e6, 150e6, busy, false},
		{"one of four that are fast together", 40e6, 160e6, busy, false},
		{"slow, and busy with other work", 20e6, 20e6, busy, true},
	} {
		began := time.Now().Add(-time.Second)
		p := plan{size: 1 << 30, fetchAll: true, speed: speed{width: 1, limit: 8, since: began, first: workload{at: began, cpu: processCPU() - c.cpu}}}
		if isSplit := p.measure(c.own, time.Minute, uint64(c.all)) > 0; isSplit != c.wantSplit {
			t.Errorf("%s: another connection is added: %v, want %v", c.name, isSplit, c.wantSplit)
		}
	}
}
