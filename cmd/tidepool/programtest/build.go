package programtest

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
)

const module = "github.com/tidepool-oci/tidepool"

// sourceDir returns the top directory of the source. The working directory may also be in one of the modules for tests.
func sourceDir(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", module).Output()
	if err != nil {
		return "", fmt.Errorf("find the source of tidepool (run this in its directory): %w", err)
	}
	return strings.TrimSpace(string(out)), nil
}

// Build builds tidepool into a file, from the source around the working directory. It is static, as a released one is.
func Build(ctx context.Context, file string) error { return build(ctx, file, "") }

func build(ctx context.Context, file, linkerFlags string) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags", "-w "+linkerFlags, "-o", file, "./cmd/tidepool")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if cmd.Dir, err = sourceDir(ctx); err != nil {
		return err
	}
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build tidepool: %w: %s", err, bytes.TrimSpace(said))
	}
	return nil
}

// toleratesFullDisk lets the binary store images on a host whose disk is nearly full.
const toleratesFullDisk = "-X " + module + "/cache/internal/testmode.SmallDisk=yes"

// Binary returns the tidepool under test: the one that $TIDEPOOL_BINARY names, or one that it builds once. That one is in the
// directory that git ignores, in a file of each test binary's own, because packages are tested at the same time.
var Binary = sync.OnceValues(func() (string, error) {
	if file := os.Getenv("TIDEPOOL_BINARY"); file != "" {
		return file, nil
	}
	dir, err := sourceDir(context.Background())
	if err != nil {
		return "", err
	}
	file := filepath.Join(dir, "dist", "tidepool-under-"+filepath.Base(os.Args[0]))
	return file, build(context.Background(), file, toleratesFullDisk)
})
