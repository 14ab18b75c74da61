//go:build unix

package download

import (
	"testing"
	"time"
)

func TestOnlyFastConnectionsOfABusyProcessAreNotSplit(t *testing.T) {
	const busy = 24 * time.Hour
	for _, c := range []struct {
		name      string
		received  int64 // in one second
		cpu       time.Duration
		prior     int // connections before the last split
		wantSplit bool
	}{
		{"fast and idle", 150e6, 0, 0, true},
		{"fast and busy", 150e6, busy, 0, false},
		{"fast and busy, but split before", 150e6, busy, 1, true},
		{"slow and busy", 20e6, busy, 0, true},
	} {
		first := workload{at: time.Now().Add(-time.Second), cpu: processCPU() - c.cpu}
		p := plan{size: 1 << 30, fetchAll: true, speed: speed{width: 1 + c.prior, limit: 8, prior: c.prior, since: first.at, first: first}}
		p.received.Add(0, c.received)
		if isSplit := p.measure(1<<20, time.Minute) > 0; isSplit != c.wantSplit { // the last measurement alone looks slow
			t.Errorf("%s: another connection is added: %v, want %v", c.name, isSplit, c.wantSplit)
		}
	}
}
