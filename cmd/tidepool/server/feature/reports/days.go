package reports

import (
	"net/http"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
)

const daysPath = "/api/v1/days"

// Days is the document GET /api/v1/days.
type Days struct {
	Schema int           `json:"schema"`
	Days   []metrics.Day `json:"days"`             // the last 30, the oldest first
	Silent []string      `json:"silent,omitempty"` // members that did not answer
}

func (s *service) days(*http.Request) (Days, error) {
	return Days{Schema: feature.Schema, Days: s.saved.Days()}, nil
}

func mergeDays(doc *Days, others map[string]Days, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		metrics.AddDays(doc.Days, other.Days)
	}
}
