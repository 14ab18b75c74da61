package monitor

import (
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// losses writes the images that are lost, and the decisions that may be.
func (p page) losses(s health.Status) {
	if len(s.Lost) > 0 {
		p.head("LOST IMAGE", "WHAT TO DO", "REASON")
	}
	for _, x := range s.Lost {
		p.row(bad, x.Image, x.Remedy, x.Reason)
	}
	if s.Decisions != "" {
		p.head("DECISIONS")
	}
	for line := range strings.Lines(s.Decisions) {
		p.row(bad, strings.TrimSpace(line))
	}
}
