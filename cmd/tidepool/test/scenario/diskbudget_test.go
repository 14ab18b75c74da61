package scenario

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// TestDiskSmallerThanBudget checks that a server starts when its disk became smaller, and not when the volume for its images may not be mounted.
func TestDiskSmallerThanBudget(t *testing.T) {
	p := plan{dir: t.TempDir(), log: zap.NewNop(), registries: map[string]string{"docker.io": "http://hub.test"}}
	large := map[string][]string{"disk": {fmt.Sprint(config.Space(p.dir) * 2)}}
	p.flags = large
	w := &pool{t: t, plan: p}
	if s, err := server.Start(t.Context(), w.configuration(), zap.NewNop(), server.Environment{}); err == nil || !strings.Contains(err.Error(), "mount it") || !errors.As(err, new(config.UnusableError)) {
		t.Errorf("%v, %v", s, err)
	}
	for _, flags := range []map[string][]string{nil, large} {
		w.plan.flags = flags
		w.open()
		if budget := w.statusDocument(t).Disk.Budget; budget > config.Space(p.dir) {
			t.Errorf("the budget is %d", budget)
		}
		w.close()
	}
}
