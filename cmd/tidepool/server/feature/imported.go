package feature

import (
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// ImportedFinder is Finder that also accepts registries that are not configured: they may have imported images.
func ImportedFinder(cfg config.Config) Find {
	return (&warm.Warmer{Name: ClientNames(cfg).Image, Places: cfg.Candidates()}).Find
}
