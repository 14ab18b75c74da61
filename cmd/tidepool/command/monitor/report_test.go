package monitor

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/metrics"
)

func TestReportShowsWorthOfNetworks(t *testing.T) {
	r := reports.Report{Networks: []metrics.TrafficRow{{Name: "berlin", Saved: metrics.Sum{Pulls: 1200, Bytes: 50e9}, Spent: 3, Downloaded: 1 << 30}}}
	for price, want := range map[float64]string{
		0.09: `NAMED NETWORK +BYTES SAVED +PULLS SAVED +PULLS SPENT +MONEY SAVED +BYTES SERVED +DOWNLOADED\n` +
			`berlin +47 GiB +1,200 +3 +4.50 +48 GiB +1.0 GiB\n`,
		0: `PULLS SPENT +BYTES SERVED +DOWNLOADED\nberlin +47 GiB +1,200 +3 +48 GiB +1.0 GiB\n`,
	} {
		var out strings.Builder
		if err := showReport(&out, r, price, 0); err != nil || !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("at %g: %v\n%s", price, err, &out)
		}
	}
}

func TestReportNamesDeltas(t *testing.T) {
	var r reports.Report
	r.Days, r.ByDeltas, r.Sum.Saved.Bytes = 30, 2e9, 1e9
	var out strings.Builder
	if err := showReport(&out, r, 1, 0); err != nil || !strings.Contains(out.String(), "saved another 1.9 GiB.\nAt 1 per gigabyte, that saved 3.00") {
		t.Errorf("%s: %v", &out, err)
	}
}
