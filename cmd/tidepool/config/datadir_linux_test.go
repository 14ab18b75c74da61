package config_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestDefaultDataLeavesTheCacheDirectoryUnlessOnlyThatHasAStore(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CACHE_HOME", "")
	want := func(dataHome, dir string) {
		t.Helper()
		t.Setenv("XDG_DATA_HOME", dataHome)
		if got := config.Default().Data; got != dir {
			t.Errorf("with XDG_DATA_HOME=%s, the default is %s, want %s", dataHome, got, dir)
		}
	}
	earlier := filepath.Join(home, ".cache/tidepool")
	if err := os.MkdirAll(earlier+"/store", 0o700); err != nil {
		t.Fatal(err)
	}
	want("", home+"/.local/share/tidepool")
	want("relative", home+"/.local/share/tidepool")
	want("/data", "/data/tidepool")

	if err := os.WriteFile(earlier+"/store/FORMAT", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	want("", earlier)
	want("/data", earlier)

	current := filepath.Join(home, ".local/share/tidepool")
	if err := os.MkdirAll(current+"/store", 0o700); err != nil {
		t.Fatal(err)
	}
	want("", earlier)
	if err := os.WriteFile(current+"/store/FORMAT", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	want("", current)
}
