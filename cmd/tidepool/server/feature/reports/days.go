package reports

import (
	"fmt"
	"net/http"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/admin/page"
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

// chart draws a chart of the web page; "": there is none of that name.
func (s *service) chart(name string) string {
	doc := Days{Days: s.saved.Days()}
	s.AddOthers(s.Ends, http.MethodGet, daysPath+"?here=true", nil, &doc, mergeDays)
	days := doc.Days
	bars := make([]page.Bar, len(days))
	value := func(height float64) string { return humanize.IBytes(uint64(height)) }
	for i, d := range days {
		b := &bars[i]
		if i%7 == len(days)%7 || i == len(days)-1 {
			b.Label = d.Day[len("2006-"):]
		}
		switch name {
		case "traffic":
			b.Height, b.Marked = float64(d.Sent), float64(d.Saved.Bytes)
			b.Title = fmt.Sprintf("%s: %s, of these %s from the cache", d.Day, humanize.IBytes(d.Sent), humanize.IBytes(d.Saved.Bytes))
		case "pulls":
			b.Height, b.Marked = float64(d.Saved.Pulls), float64(d.Saved.Pulls)
			value = func(height float64) string { return humanize.Comma(int64(height)) }
			b.Title = fmt.Sprintf("%s: %s pulls", d.Day, value(b.Height))
		default:
			return ""
		}
	}
	return page.Chart(name, bars, value)
}
