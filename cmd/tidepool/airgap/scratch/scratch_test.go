package scratch

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFallbackIsUsedUnlessTMPDIRIsSet(t *testing.T) {
	missing, fallback := filepath.Join(t.TempDir(), "missing"), t.TempDir()
	systemDir = func() string { return missing }
	defer func() { systemDir = os.TempDir }()
	ctx := WithFallbacks(t.Context(), "", missing, fallback)

	t.Setenv("TMPDIR", "")
	f, err := Create(ctx, "layer-")
	if err != nil || filepath.Dir(f.Name()) != fallback {
		t.Fatalf("want a file in %s: %v", fallback, err)
	}
	if err := f.Discard(); err != nil {
		t.Error(err)
	}
	if left, err := os.ReadDir(fallback); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}

	t.Setenv("TMPDIR", missing)
	if _, err := Create(ctx, "layer-"); err == nil || !strings.Contains(err.Error(), "$TMPDIR") {
		t.Errorf("want an error that names $TMPDIR: %v", err)
	}
}
