package server

import (
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/metrics"
	"github.com/tidepool-oci/tidepool/proxy"
)

// openSaved returns the counters of what was saved at upstreams, with the values of the last process.
func openSaved(cfg config.Config, now func() time.Time, log *zap.Logger) (*metrics.Saved, stateFile) {
	path := filepath.Join(cfg.Data, "saved.json")
	s, err := metrics.NewSaved(readState(path, log), now)
	if err != nil {
		log.Warn("cannot read the saved counters; counting from 0", zap.String("file", path), zap.Error(err))
	}
	return s, stateFile{path: path, written: s.Written, log: log}
}

// saving counts what a request saved: all of it, unless its content was fetched from the upstream. The bucket of a hosted
// registry is no upstream.
func saving(s *metrics.Saved, x proxy.Exchange, inBucket bool) {
	if x.Ref.Registry == "" || x.Tier == "" || x.Method != http.MethodGet || x.Status != http.StatusOK && x.Status != http.StatusPartialContent {
		return
	}
	c := metrics.Count{Sent: uint64(max(x.Sent, 0)), User: userOf(x)}
	pulls := uint64(0)
	if x.Ref.Kind == content.KindManifest {
		pulls = 1
	}
	if x.Tier == cache.FromUpstream.String() && !inBucket {
		c.Spent, c.Fetched = pulls, x.Took
	} else {
		c.Saved = metrics.Sum{Pulls: pulls, Bytes: c.Sent}
	}
	s.Count(x.Ref.Registry, x.Ref.Repo, x.Client, c)
}

// userOf returns who the client of a request is, for reports; empty: it has not logged in to this server.
func userOf(x proxy.Exchange) string {
	if x.Identity == nil || x.Identity.Anonymous() {
		return ""
	}
	by, name := x.Identity.Name()
	return strings.ReplaceAll(strings.Replace(by, "login", "user", 1), "_", " ") + " " + content.OneLine(name)
}
