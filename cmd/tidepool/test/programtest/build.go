package programtest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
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
func Build(ctx context.Context, file string) error { return build(ctx, file, asReleased, "") }

// buildSettings are the settings that decide whether two builds share their compiled packages.
type buildSettings struct {
	flags []string
	env   []string
}

var asReleased = buildSettings{flags: []string{"-trimpath"}, env: []string{"CGO_ENABLED=0"}}

// asRunningTest returns the settings that the running test was built with. The go command inherits those from the environment, so only
// flags are needed. The race detector is left out, because some tests measure the binary's memory.
func asRunningTest() (settings buildSettings) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return settings
	}
	for _, setting := range info.Settings {
		if setting.Key == "-trimpath" || setting.Key == "-tags" {
			settings.flags = append(settings.flags, setting.Key+"="+setting.Value)
		}
	}
	return settings
}

func build(ctx context.Context, file string, settings buildSettings, linkerFlags string) error {
	file, err := filepath.Abs(file)
	if err != nil {
		return err
	}
	args := slices.Concat([]string{"build"}, settings.flags, []string{"-ldflags", "-w " + linkerFlags, "-o", file, "./cmd/tidepool"})
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Env = append(os.Environ(), settings.env...)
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

// Binary returns the tidepool under test: the one that $TIDEPOOL_BINARY names, or one that it builds once. It builds with the settings
// of the running test, so that it reuses the packages that go test has just compiled. The result may be linked dynamically.
var Binary = sync.OnceValues(func() (string, error) { return underTest("default", asRunningTest()) })

// StaticBinary is like Binary, for tests that run tidepool without this host's libraries. If it has to build the binary, it compiles
// every dependency a second time, which can take minutes.
var StaticBinary = sync.OnceValues(func() (string, error) { return underTest("static", asReleased) })

// underTest builds a variant of the binary into the directory that git ignores. Each test binary gets its own file, because packages are
// tested at the same time. An environment variable passes the result on to tests that run in child processes.
func underTest(variant string, settings buildSettings) (string, error) {
	builtVar := "PROGRAMTEST_BUILT_" + strings.ToUpper(variant)
	if file := cmp.Or(os.Getenv("TIDEPOOL_BINARY"), os.Getenv(builtVar)); file != "" {
		return file, nil
	}
	dir, err := sourceDir(context.Background())
	if err != nil {
		return "", err
	}
	if err := dependOnSource(dir); err != nil {
		return "", err
	}
	file := filepath.Join(dir, "dist", "tidepool-"+variant+"-under-"+filepath.Base(os.Args[0]))
	if err := build(context.Background(), file, settings, toleratesFullDisk); err != nil {
		return "", err
	}
	return file, os.Setenv(builtVar, file)
}

// dependOnSource lists the program's directories. go test records that, with the size and time of each file, so it does not report a cached
// result for a program that has changed. It cannot see what the go command in a subprocess reads.
func dependOnSource(top string) (err error) {
	for _, dir := range []string{"cache", "cluster", "cmd", "deploy", "metrics", "proxy"} {
		err = cmp.Or(err, filepath.WalkDir(filepath.Join(top, dir), func(_ string, _ fs.DirEntry, err error) error { return err }))
	}
	_, modErr := os.Stat(filepath.Join(top, "go.mod"))
	return cmp.Or(err, modErr)
}
