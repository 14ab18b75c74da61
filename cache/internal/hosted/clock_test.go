package hosted

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

func TestConcurrentFirstPinsAcceptALongPowerOff(t *testing.T) {
	for seed := range uint64(20) {
		d, err := disk.OpenStore(t.TempDir(), 1<<30, disk.OS{}, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = d.Close() })
		Load(d, Options{Now: func() time.Time { return time.Now().Add(-2 * MaxJump) }}).Save(true)
		s := Load(d, Options{Now: time.Now})
		random := rand.New(rand.NewPCG(seed, 0))
		var pins sync.WaitGroup
		for range 4 {
			p := randomPin(random, time.Now())
			pins.Go(func() { _, _ = s.Put(t.Context(), p) }) // one may replace another
		}
		pins.Wait()
		if s.Empty() || !s.IsClockTrusted() {
			t.Fatalf("seed %d: empty: %t, clock trusted: %t, want pins and a trusted clock", seed, s.Empty(), s.IsClockTrusted())
		}
	}
}
