package transfer

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// sayCost says how much of each pull rate limit the export will spend. It says nothing if the server's admin API is not available: an
// export does not need it.
func (x *exporting) sayCost(cmd *cobra.Command, images []string) {
	t, err := x.registry.Admin()
	if err != nil || x.registry.Address == remote.FromUpstreams {
		return
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cli.ListTimeout)
	defer cancel()
	order := admin.WarmOrder{Images: images, Platforms: x.platforms, Newest: x.newest, DryRun: true}
	_ = t.Stream(ctx, "/api/v1/warm", order, func(line []byte) error {
		var cost pins.WarmCost
		if json.Unmarshal(line, &cost) == nil && cost.State == pins.StateCost && cost.Pulls > 0 {
			fmt.Fprintln(cmd.ErrOrStderr(), cli.CostLine(cost)+windowsFor(cost))
		}
		return nil
	})
}

// windowsFor says how often the limit must be renewed until all images are cached.
func windowsFor(c pins.WarmCost) string {
	lacking := c.Pulls - max(0, c.Remaining-c.Reserve)
	perWindow := c.Limit - c.Reserve
	if lacking <= 0 || perWindow <= 0 {
		return ""
	}
	return fmt.Sprintf("; the rest needs at least %s of the limit, with one run in each", cli.Count((lacking+perWindow-1)/perWindow, "more window"))
}
