package config

import (
	"os"
	"path/filepath"
	"runtime"

	"github.com/tidepool-oci/tidepool/cache"
)

// defaultData returns the default data directory; empty if the user has no home. Pushed images exist only there, so a new one is not in the
// user's cache directory, which cleanup tools empty. A store that an earlier version created there stays in use.
func defaultData() string {
	if dir, err := os.UserCacheDir(); err == nil && cache.IsStore(filepath.Join(dir, "tidepool")) {
		return filepath.Join(dir, "tidepool")
	}
	dir, err := userDataDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "tidepool")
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
