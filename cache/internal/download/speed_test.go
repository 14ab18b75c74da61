//go:build unix

package download

import (
	"testing"
	"time"
)

func TestOnlyFastConnectionsOfABusyProcessAreNotSplit(t *testing.T) {
	for _, c := range []struct {
		name           string
		bytesPerSecond int64
		cpu            time.Duration
		wantSplit      bool
	}{
		{"fast and idle", 150e6, 0, true},
		{"fast and busy", 150e6, 24 * time.Hour, false},
		{"slow and busy", 20e6, 24 * time.Hour, true},
	} {
		p := plan{size: 1 << 30, fetchAll: true, speed: speed{width: 1, limit: 8, since: time.Now().Add(-time.Second), cpu: processCPU() - c.cpu}}
		if isSplit := p.measure(c.bytesPerSecond, time.Minute) > 0; isSplit != c.wantSplit {
			t.Errorf("%s: another connection is added: %v, want %v", c.name, isSplit, c.wantSplit)
		}
	}
}
