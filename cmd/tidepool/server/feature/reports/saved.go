package reports

import (
	"context"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
)

// count counts the content that a request has got.
func (s *service) count(named config.Networks, x *feature.Use) {
	c := metrics.Count{Sent: uint64(max(x.Sent, 0)), Tier: x.Tier}
	switch x.Delivery {
	case feature.NoContent:
		return
	case feature.Pushed:
		c.Tier, c.Pushed = metrics.PushedTier, c.Sent
	case feature.Miss:
		c.Fetched = x.Took
		s.forClients.Add(int64(c.Sent))
	case feature.Hit:
		c.Saved.Bytes = c.Sent
		if x.Ref.Kind == content.KindManifest && !content.IsIndex(x.MediaType) { // Docker counts one pull for each platform
			c.Saved.Pulls = 1
		}
	}
	c.User = userOf(x)
	s.saved.Count(x.Ref.Registry, x.Ref.Repo, countedAs(named, x.Client), c)
}

// countSpent counts a pull at the member that has made it, whatever has caused it.
func (s *service) countSpent(ctx context.Context, registry, repo string) {
	r := content.RequesterOf(ctx)
	c, client := metrics.Count{Spent: 1, User: content.OneLine(r.User)}, countedAs(s.Live().Config.Networks, r.Address)
	if r.Who == "" {
		c.User, client = metrics.OwnWork, metrics.OwnWork
	}
	s.saved.Count(registry, repo, client, c)
}

// userOf returns who the client of a request is, for reports; empty: it has not logged in to this server.
func userOf(x *feature.Use) string {
	if x.Identity == nil {
		return ""
	}
	_, user := x.Identity.Principal()
	return content.OneLine(user)
}

// SavedStatus is what was saved at upstreams.
type SavedStatus struct {
	Start metrics.Sum `json:"since_start"`
	Last  metrics.Sum `json:"last_30_days"`
	Ever  metrics.Sum `json:"total"`
	Since time.Time   `json:"since"` // start of the total
}

// Status is the feature's part of the status.
type Status struct {
	Hits     metrics.Hits
	Saved    SavedStatus
	Failures []Failure
}

func (s *service) Status(ctx context.Context) any {
	r := s.saved.Report()
	status := Status{Saved: SavedStatus{Since: r.Since}, Failures: s.recentErrors(ctx)}
	status.Hits, status.Saved.Start = s.saved.SinceStart()
	for _, row := range r.Upstreams {
		status.Saved.Ever, status.Saved.Last = status.Saved.Ever.Plus(row.Total), status.Saved.Last.Plus(row.Last)
	}
	return status
}

// SavedTraffic is the document GET /api/v1/saved.
type SavedTraffic struct {
	metrics.SavedReport
	Silent []string `json:"silent,omitempty"` // members that did not answer
}

func (s *service) savedTraffic(*http.Request) (SavedTraffic, error) {
	return SavedTraffic{SavedReport: s.saved.Report()}, nil
}

func mergeSaved(doc *SavedTraffic, others map[string]SavedTraffic, silent []string) {
	doc.Silent = silent
	for _, other := range others {
		doc.Add(other.SavedReport)
	}
}
