package config

import (
	"os"
	"path/filepath"
	"runtime"

	"github.com/tidepool-oci/tidepool/cache"
)

// defaultData returns the default data directory; empty if the user has no home. Pushed images exist only there, so a new one is not in the
// user's cache directory, which cleanup tools empty. A store that an earlier version created there stays in use, unless the new directory
// has one too: then it is from a downgrade, and lacks what was pushed before.
func defaultData() string {
	var current string
	if dir, err := userDataDir(); err == nil {
		current = filepath.Join(dir, "tidepool")
		if cache.IsStore(current) {
			return current
		}
	}
	if dir, err := os.UserCacheDir(); err == nil && cache.IsStore(filepath.Join(dir, "tidepool")) {
		return filepath.Join(dir, "tidepool")
	}
	return current
}

func userDataDir() (string, error) {
	switch runtime.GOOS {
	case "windows":
		return os.UserCacheDir() // %LocalAppData%
	case "darwin":
		return os.UserConfigDir() // ~/Library/Application Support
	}
	if dir := os.Getenv("XDG_DATA_HOME"); filepath.IsAbs(dir) {
		return dir, nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, ".local", "share"), err
}
