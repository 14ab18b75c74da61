package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

const withoutFile = "continuing without the configuration file: "

// LacksFile reports whether OptionalConfigFlags has continued without a file that exists.
func LacksFile(cfg config.Loaded) bool {
	return slices.ContainsFunc(cfg.Warnings, func(warning string) bool { return strings.HasPrefix(warning, withoutFile) })
}

// OptionalConfigFlags is ConfigFlags for a command that can do without a file that this user may not read. It warns about such a file.
func OptionalConfigFlags(cmd *cobra.Command, names ...string) func() (config.Loaded, error) {
	load := ConfigFlags(cmd, names...)
	var once sync.Once
	return func() (config.Loaded, error) {
		cfg, err := load()
		if unreadable, ok := errors.AsType[config.UnreadableError](err); ok {
			warning := withoutFile + unreadable.Error()
			once.Do(func() { Warn(cmd, []string{warning}) })
			cfg.Warnings = append(cfg.Warnings, warning)
			return cfg, unreadable.Without
		}
		return cfg, err
	}
}

// ConfiguredAdmin returns the client for a listener of this host's server, given the results of loading the configuration. A server keeps
// running when its file becomes unusable, so that must not fail a health probe, or the commands that would diagnose it.
func ConfiguredAdmin(cmd *cobra.Command, cfg config.Config, err error, listener func(config.Config) config.Address) (*AdminClient, error) {
	if unreadable, ok := errors.AsType[config.UnreadableError](err); ok {
		err = unreadable.Without
	}
	var guessed error
	if err != nil {
		// No %w: the exit code is 1.
		unknown := fmt.Errorf("cannot find the admin listener, because the configuration cannot be loaded (specify it with --server URL): %v", err)
		faults, _ := errors.AsType[config.Faults](err)
		if slices.ContainsFunc(faults, func(f config.Fault) bool { return f.At.Flag != "" || f.At.Variable == "TIDEPOOL_ADMIN" }) {
			return nil, unknown
		}
		if cfg.Admin == "" {
			cfg.Admin = config.Default().Admin
			guessed = unknown
		}
	}
	cfg.Admin = listener(cfg)
	if cfg.Admin == config.Off {
		return nil, fmt.Errorf("the admin listener is turned off (admin: %s)", config.Off)
	}
	if err != nil {
		Warn(cmd, []string{"the configuration has errors, which tidepool config check lists; assuming that the server is at " + string(cfg.Admin)})
	}
	client := LocalAdmin(cfg)
	client.doubt = func(context.Context) error { return guessed }
	return client, nil
}

// WithoutValues reduces the errors in a configuration to their places, for output that promises to have no secrets. An error quotes what
// is wrong, and that may be a password in the wrong place.
func WithoutValues(err error) error {
	faults, ok := errors.AsType[config.Faults](err)
	if !ok || errors.As(err, new(config.UnreadableError)) {
		return err
	}
	faults = slices.Clone(faults)
	for i, f := range faults {
		if isAboutOpening := f.At.Flag == "config" || f.At.Variable == "TIDEPOOL_CONFIG"; !isAboutOpening {
			faults[i].What = "invalid: tidepool config check explains why"
		}
	}
	return faults
}
