package server

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

var errDraining = errors.New("shutting down")

// ready returns an error if clients should not come.
func (r *Server) ready() error {
	if r.draining.Load() {
		return errDraining
	}
	return nil
}

// health returns the state of everything. An upstream that is down does not make tidepool unhealthy, because stored
// content is still served.
func (r *Server) health() []admin.Check {
	checks := []admin.Check{{Name: "disk", Err: r.store.Health()}}
	if checks[0].Err == nil {
		checks[0].Err, checks[0].Mild = pinsFill(r.store), true
	}
	if r.cluster != nil {
		checks = append(checks, admin.Check{Name: "cluster", Err: r.cluster.members.Trouble(), Mild: true})
		if s := r.cluster.missing.Status(); s != nil {
			checks = append(checks, admin.Check{Name: "pushed images", Err: s.Err(), Mild: true})
		}
	}
	if r.bucket != nil {
		checks = append(checks, r.bucketHealth())
	}
	checks = append(checks, r.loginHealth(), r.configHealth())
	for _, s := range r.registries().Stats() {
		_, left := limitsOf(s)
		checks = append(checks, admin.Check{Name: "upstream " + s.Registry, Err: trouble(s), Mild: true, Note: left})
	}
	return checks
}

// pinsFill returns an error if pinned images leave little space for others.
func pinsFill(store *cache.Cache) error {
	s := store.Stats()
	if s.PinnedBytes < s.DiskBudget/10*9 || s.PinnedBytes == 0 {
		return nil
	}
	more, unused := "", store.UnusedBytes()
	for _, x := range []struct {
		bytes int64
		what  string
	}{
		{unused[cache.Replaced], "images whose tags were pushed again (push.replaced)"},
		{unused[cache.Deleted], "deleted images, which tidepool purge --deleted removes"},
	} {
		if x.bytes > s.PinnedBytes/100 {
			more += fmt.Sprintf("; %s of that are %s", humanize.IBytes(uint64(x.bytes)), x.what)
		}
	}
	return fmt.Errorf("pinned images take %s of %s, which leaves little for others: raise --disk, or unpin some%s",
		humanize.IBytes(uint64(max(0, s.PinnedBytes))), humanize.IBytes(uint64(max(0, s.DiskBudget))), more)
}

// trouble returns what is wrong with an upstream.
func trouble(s upstream.Stats) error {
	var all []string
	for _, e := range statusOf(s, true).Endpoints {
		switch e.State {
		case StateDown:
			all = append(all, e.URL+" is "+e.Describe())
		case StateOffline, StateLogin: // of the whole upstream
			all = append(all, e.Describe())
		}
	}
	reached, _ := limitsOf(s)
	if all = append(slices.Compact(all), reached...); all == nil {
		return nil
	}
	return errors.New(strings.Join(all, "; "))
}
