package scenario

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestNamedNetworks has clients pull at two members. Each client counts in its smallest network, and a new name applies to earlier pulls.
func TestNamedNetworks(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	const file = "access: {trusted_proxies: [127.0.0.1]}\nnetworks:\n  berlin: [10.1.0.0/16, '2001:db8:1::/48']\n  ci: 10.1.7.0/26, 10.9.9.9\n"
	members := membersOf(t, o, 2, file)
	clients := []string{"10.1.0.1", "10.1.200.1", "10.1.7.64", "2001:db8:1:2::1", "10.1.7.63", "10.9.9.9", "10.9.9.8"}
	for i, client := range clients {
		members[i%2].get(manifestPath("1"), "X-Forwarded-For", client).brings(t, img.Top.Content)
	}
	pulls := func() string {
		var doc reports.Report
		for int(doc.Sum.Saved.Pulls+doc.Sum.Spent) < len(clients) { // a request counts when it has ended
			runtime.Gosched()
			doc = docOf[reports.Report](t, members[0], "/api/v1/report")
		}
		sums := map[string]uint64{}
		for _, row := range doc.Networks {
			sums[row.Name] = row.Saved.Pulls + row.Spent
		}
		return fmt.Sprint(sums)
	}
	if got := pulls(); got != "map[berlin:4 ci:2 no name:1]" {
		t.Error(got)
	}
	members[0].plan.file += "  paris: 10.9.0.0/16\n"
	if _, err := members[0].Reload(members[0].configuration()); err != nil {
		t.Fatal(err)
	}
	if got := pulls(); got != "map[berlin:4 ci:2 paris:1]" {
		t.Error(got)
	}
}
