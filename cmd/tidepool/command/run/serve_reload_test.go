package run

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// TestChangedFileMustBeStable checks that a file is read only when it has not changed for some looks, and then once.
func TestChangedFileMustBeStable(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	w := fileWatch{}
	for size := range 3 {
		if err := os.WriteFile(file, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		for range stableLooks {
			if w.isDue(system.Look(file)) {
				t.Fatalf("it is read with %d bytes", size)
			}
		}
	}
	if !w.isDue(system.Look(file)) {
		t.Error("it is not read")
	}
	w.read = system.Look(file)
	if w.isDue(system.Look(file)) {
		t.Error("it is read again")
	}
}

// TestReloadNeedsItsFile checks that the defaults do not take the place of a file that is gone, and that one that is written is not used.
func TestReloadNeedsItsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "config.yaml")
	r := reloader{file: file, load: func() (config.Loaded, error) { return config.Loaded{}, nil }}
	if _, err := r.read(); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if _, err := (&reloader{file: "stdin", load: r.load}).read(); err == nil {
		t.Error("stdin is read again")
	}
	r.load = func() (config.Loaded, error) {
		return config.Loaded{File: file}, os.WriteFile(file, []byte("{}"), 0o600)
	}
	if _, err := r.read(); err == nil || !strings.Contains(err.Error(), "while it was being read") {
		t.Error(err)
	}
}
