package cli

import (
	"os"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// The packaged service reads serviceConfig, but gets serviceData from its unit's environment, which commands do not have.
const (
	serviceConfig = "/etc/tidepool/config.yaml"
	serviceData   = "/var/lib/tidepool"
)

// IsOfService reports whether a configuration is that of the packaged service.
func IsOfService(cfg config.Loaded) bool { return cfg.File == serviceConfig }

// DataDirectory returns the data directory of the server that a configuration belongs to. This user's default is only a guess, because
// the server may have been given another by a flag.
func DataDirectory(cfg config.Loaded) (dir string, isGuess bool) {
	return dataDirectory(cfg, serviceData)
}

func dataDirectory(cfg config.Loaded, ofService string) (dir string, isGuess bool) {
	isDefault := cfg.Origin("data") == config.Origin{}
	if _, err := os.Lstat(ofService); err == nil && isDefault && IsOfService(cfg) {
		return ofService, false
	}
	return cfg.Data, isDefault
}
