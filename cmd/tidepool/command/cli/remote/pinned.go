package remote

import (
	"context"
	"net/http"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
)

// Pins returns the images that are pinned at this machine's tidepool, as far as it says.
func (r *Flags) Pins(ctx context.Context, cfg config.Loaded) map[string]bool {
	all := map[string]bool{}
	if r.Address != "" || cfg.Admin == config.Off {
		return all
	}
	var doc pins.Pins
	local := cli.LocalAdmin(cfg.Config)
	if t, err := r.Admin(); err == nil && t.URL == local.URL {
		local = t // with the token
	}
	if _, err := local.Call(ctx, http.MethodGet, "/api/v1/pins?pushed=false", nil, &doc); err != nil {
		return all
	}
	for _, p := range doc.Pins {
		all[p.Image] = all[p.Image] || p.Owner == "operator" || p.Owner == "rules"
	}
	return all
}
