package monitor

import (
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
)

func TestReportSubtractsBackgroundDownloads(t *testing.T) {
	for background, want := range map[int64]string{
		1 << 30: "took 1.0 GiB, so on balance the cache saved 2.0 GiB.\nAt 1 per gigabyte, that saved 2.15.",
		4 << 30: "took 4.0 GiB, so on balance the cache cost 1.0 GiB.\nAt 1 per gigabyte, that cost 1.07.",
	} {
		r := reports.Report{Background: background}
		r.Sum.Saved.Bytes = 3 << 30
		var out strings.Builder
		if err := showReport(&out, r, 1, 0); err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %s (%v), want %q", &out, err, want)
		}
	}
}
