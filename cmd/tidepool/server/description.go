package server

import (
	"net/http"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/about"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/openapi"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// adminTypes are the documents that the description in package admin refers to.
var adminTypes = []any{
	admin.LostOrder{}, admin.PurgeOrder{}, admin.TagOrder{}, admin.WarmOrder{},
	about.About{}, about.SetupLines{}, health.Status{}, members.Ring{}, upstreams.OfflineMode{},
	images.Downloads{}, images.History{}, images.Images{},
	pins.Pins{}, pins.Purged{}, pins.Tagged{}, pins.Unpinned{}, pins.WarmEvent{}, pins.WarmSummary{},
	reports.Days{}, reports.Failures{}, reports.MissingClients{}, reports.Report{}, reports.SavedTraffic{},
}

// serveDescription returns the handler for the OpenAPI description of the admin API, with the parts that features have added.
func serveDescription(ofFeatures []openapi.Part) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		text, err := openapi.Document(append([]openapi.Part{{YAML: admin.OpenAPI(), Types: adminTypes}}, ofFeatures...))
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/yaml") // RFC 9512
		_, _ = w.Write(text)                               // an error means that the client left
	}
}
