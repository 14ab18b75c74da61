package reports

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// Report is the document GET /api/v1/report.
type Report struct {
	metrics.Traffic
	Price  float64  `json:"price,omitempty"`  // of a gigabyte from a registry, by the configuration; 0: none is set
	Silent []string `json:"silent,omitempty"` // members that did not answer

	Networks []metrics.TrafficRow `json:"networks,omitempty"` // by their names in the configuration; nil: it has none

	BetweenMembers uint64 `json:"between_members_bytes,omitempty"` // content that cluster members have sent each other
	BetweenZones   uint64 `json:"between_zones_bytes,omitempty"`   // the part of it that crossed zones

	// Background is what came from upstreams beyond Sum.Downloaded. It can be negative at a member for whose clients others have downloaded.
	Background int64 `json:"background_bytes,omitempty"`
}

func (s *service) mergeReport(doc *Report, others map[string]Report, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		doc.Add(other.Traffic)
		doc.BetweenMembers += other.BetweenMembers
		doc.BetweenZones += other.BetweenZones
		doc.Background += other.Background
	}
	doc.Networks = byName(s.Live().Config.Networks, doc.Clients)
}

// maxReportDays is for how many days the sums are kept.
const maxReportDays = 30

// report returns what was saved and spent in the last ?days=. Users are named to those who may use the admin API by the rules, and
// without rules on this machine only.
func (s *service) report(req *http.Request) (Report, error) {
	l := s.Live()
	days := maxReportDays
	if text := req.URL.Query().Get("days"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxReportDays {
			return Report{}, fmt.Errorf("days is %q: write a number from 1 to %d", text, maxReportDays)
		}
		days = n
	}
	moved := s.members.sum(days)
	doc := Report{Traffic: s.saved.Traffic(days), Price: float64(l.Config.Uplink.Price), BetweenMembers: moved.All, BetweenZones: moved.OtherZones}
	doc.Background = moved.Background
	doc.Networks = byName(l.Config.Networks, doc.Clients)
	if !l.ShowsClients(req) {
		doc.Users = nil
		return doc, nil
	}
	doc.InGroups(func(user string) []string {
		name, ok := strings.CutPrefix(user, "user ")
		if !ok {
			return nil
		}
		id, err := l.Guard.IdentityOf(access.Who("user:" + name))
		if err != nil { // the user is gone
			return nil
		}
		return id.Groups()
	})
	return doc, nil
}
