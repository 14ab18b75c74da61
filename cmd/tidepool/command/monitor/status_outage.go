package monitor

import (
	"fmt"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// maxRisksShown keeps the screen short. The JSON has more.
const maxRisksShown = 10

// outage shows how many images in use would survive an outage of their registries, and why the others would not.
func (p page) outage(s health.Status) {
	if s.Outage != nil {
		p.head(outageSummary(s))
		p.atRisk(s)
	}
}

func survivors(s health.Status) string {
	o := s.Outage
	text := fmt.Sprintf("%d of %s in use would survive an outage", o.Safe, cli.Count(o.InUse+o.Evicted, "image"))
	if o.Evicted > 0 {
		text += " (" + cli.Count(o.Evicted, "recent one-off") + " evicted)"
	}
	return text
}

func outageSummary(s health.Status) string {
	o := s.Outage
	summary := survivors(s)
	if o.Important > 0 && o.Important < o.InUse {
		safe := o.Important
		for _, n := range o.ImportantAtRisk {
			safe -= n
		}
		summary += fmt.Sprintf(", including %d of %d listed or regularly used", safe, o.Important)
	}
	if s.Cluster != nil {
		summary += fmt.Sprintf("; %d with one member down", o.Redundant)
	}
	if len(o.Silent) > 0 {
		summary += "; no data from " + strings.Join(o.Silent, ", ")
	}
	return summary
}

func (p page) atRisk(s health.Status) {
	o := s.Outage
	if o == nil {
		return
	}
	shown := o.AtRisk[:min(len(o.AtRisk), maxRisksShown)]
	if len(shown) > 0 {
		p.head("AT RISK", "REASON", "WHAT TO DO")
	}
	for _, x := range shown {
		p.row(fair, x.Image, string(x.Reason), x.Advice)
	}
	if more := o.InUse - o.Safe - len(shown); more > 0 {
		p.row(plainly, fmt.Sprintf("and %d more: see --json", more))
	}
}
