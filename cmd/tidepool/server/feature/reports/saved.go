package reports

import (
	"context"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/metrics"
)

// count counts what a request saved: all of it, unless its content was fetched from the upstream. The bucket of a hosted
// registry is no upstream.
func (s *service) count(named config.Networks, x *feature.Use) {
	if x.Ref.Registry == "" || x.Tier == "" || x.Method != http.MethodGet || x.Status != http.StatusOK && x.Status != http.StatusPartialContent {
		return
	}
	c := metrics.Count{Sent: uint64(max(x.Sent, 0)), User: userOf(x)}
	if x.Tier == cache.FromUpstream.String() && !s.InBucket(x.Ref.Registry) {
		c.Fetched = x.Took
		s.forClients.Add(int64(c.Sent))
	} else {
		c.Saved.Bytes = c.Sent
		if x.Ref.Kind == content.KindManifest && !content.IsIndex(x.MediaType) { // Docker counts one pull for each platform
			c.Saved.Pulls = 1
		}
	}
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
	Saved    SavedStatus
	Failures []Failure
}

func (s *service) Status(ctx context.Context) any { return Status{s.sums(), s.recentErrors(ctx)} }

// sums adds up what was saved at all upstreams.
func (s *service) sums() SavedStatus {
	r := s.saved.Report()
	sum := SavedStatus{Since: r.Since}
	for _, row := range r.Upstreams {
		sum.Ever.Pulls, sum.Ever.Bytes = sum.Ever.Pulls+row.Total.Pulls, sum.Ever.Bytes+row.Total.Bytes
		sum.Last.Pulls, sum.Last.Bytes = sum.Last.Pulls+row.Last.Pulls, sum.Last.Bytes+row.Last.Bytes
	}
	sum.Start = metrics.Sum{Pulls: sum.Ever.Pulls - s.before.Pulls, Bytes: sum.Ever.Bytes - s.before.Bytes}
	return sum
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
