package run

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config/convert"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/guard"
	"github.com/tidepool-oci/tidepool/deploy"
)

func configCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "config", SuggestFor: []string{"check", "validate", "init"},
		Short: "Validate, show and convert the configuration", Args: cli.NoArguments, RunE: cli.ChooseOne}
	cmd.AddCommand(configCheckCmd(), configShowCmd(), configImportCmd(), configExampleCmd(), configSchemaCmd())
	return cmd
}

func configCheckCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "check [FILE]",
		SuggestFor: []string{"validate", "test", "lint", "verify"},
		Short:      "Validate the configuration and report every error",
		Long:       "Validate the configuration and report every error. FILE is the same as --config FILE.",
		Args:       cobra.MaximumNArgs(1),
	}
	load := cli.ConfigFlags(cmd)
	asJSON := cli.OutputFlags(cmd)
	strict := cmd.Flags().Bool("strict", false, "treat unknown TIDEPOOL_ environment variables as errors")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := name(cmd, args); err != nil {
			return err
		}
		cfg, err := load()
		if err == nil && *strict && len(cfg.Warnings) > 0 {
			err = strictly(cfg.Warnings)
		} else {
			cli.Warn(cmd, cfg.Warnings)
		}
		if err == nil { // Load does not look: who asks for a setup or the status need not be able to read a key
			more := append(guard.IdleRules(cfg.Config), unusableListTokens(cfg.Config)...)
			cli.Warn(cmd, more)
			cfg.Warnings = append(cfg.Warnings, more...)
			if e := errors.Join(server.CheckTLS(cfg.Config), guard.CheckLogins(cfg.Config)); e != nil {
				err = cli.Misuse(e)
			}
		}
		if *asJSON {
			return errors.Join(cli.PrintJSON(cmd.OutOrStdout(), report(cfg, err)), err)
		}
		if err == nil {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), cli.OrDefaults(cfg.File)+": no errors")
		}
		return err
	}
	return cmd
}

// name takes the file from the arguments as if --config had named it.
func name(cmd *cobra.Command, args []string) error {
	file := cmd.Flags().Lookup("config")
	switch {
	case len(args) == 0:
		return nil
	case args[0] == "":
		return cli.Misuse(errors.New("FILE is empty: specify a file, or omit it to read the default one"))
	case file.Changed && file.Value.String() != args[0]:
		return cli.Misuse(fmt.Errorf("%s and --config %s are different files: specify only one", args[0], file.Value))
	default:
		return file.Value.Set(args[0])
	}
}

func strictly(warnings []string) config.Faults {
	var faults config.Faults
	for _, w := range warnings {
		faults = append(faults, config.Fault{What: w})
	}
	return faults
}

// checked is the result of config check as JSON.
type checked struct {
	Schema   int      `json:"schema"`
	File     string   `json:"file,omitempty"`
	Faults   []fault  `json:"faults"`
	Warnings []string `json:"warnings"`
}

type fault struct {
	Origin  string `json:"origin"`
	Line    int    `json:"line,omitempty"`
	Column  int    `json:"column,omitempty"`
	Message string `json:"message"`
}

func report(cfg config.Loaded, err error) checked {
	c := checked{Schema: 1, File: cfg.File, Faults: []fault{}, Warnings: append([]string{}, cfg.Warnings...)}
	var faults config.Faults
	if err != nil && !errors.As(err, &faults) {
		faults = config.Faults{{What: err.Error()}}
	}
	for _, f := range faults {
		c.Faults = append(c.Faults, fault{f.At.String(), f.At.Line, f.At.Column, f.What})
	}
	return c
}

func configShowCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Print the effective values and where each was set, without secrets",
		Long:  "Print the effective configuration values and where each was set, without secrets. FILE is the same as --config FILE.",
		Args:  cobra.MaximumNArgs(1),
	}
	load := cli.ConfigFlags(cmd)
	asJSON := cli.OutputFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := name(cmd, args); err != nil {
			return err
		}
		cfg, err := load()
		cli.Warn(cmd, cfg.Warnings)
		if err != nil {
			return cli.WithoutValues(err)
		}
		if *asJSON {
			return cli.PrintJSON(cmd.OutOrStdout(), struct {
				Schema int            `json:"schema"`
				File   string         `json:"file,omitempty"`
				Values []config.Value `json:"values"`
			}{1, cfg.File, cfg.Values()})
		}
		t := cli.NewTable(cmd.OutOrStdout(), "KEY", "VALUE", "ORIGIN")
		for _, v := range cfg.Values() {
			t.Row(v.Key, cli.Verbatim(fmt.Sprint(v.Value)), v.Origin)
		}
		return t.Flush()
	}
	return cmd
}

func configImportCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "import FILE",
		Short: "Convert the configuration of another registry or caching proxy",
		Long: `Convert the configuration of another registry or caching proxy to tidepool's and print it, with comments for settings
that have no equivalent. FILE is the configuration of distribution (Docker's registry), of nginx with proxy_cache, or podman's
registries.conf; - is stdin. Passwords are not copied.

Put distribution's /proc/PID/environ before its file, because its environment variables override that. A registry that keeps its own images
in a directory is converted only with both.`,
		Example: "  docker exec registry cat /proc/1/environ /etc/distribution/config.yml | tidepool config import - > config.yaml\n" +
			"  nginx -T | tidepool config import -",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readInput(args[0], cmd.InOrStdin(), maxImported)
			if err != nil {
				return err
			}
			conf, err := convert.Convert(args[0], text)
			if err != nil {
				return err
			}
			_, err = cmd.OutOrStdout().Write(conf)
			return err
		},
	}
}

// maxImported is the size of the largest configuration that config import reads.
const maxImported = 1 << 20

func configExampleCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "example",
		Short: "Print an example configuration that explains every key",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := cmd.OutOrStdout().Write(deploy.Config)
			return err
		},
	}
}

func configSchemaCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the configuration's JSON Schema, for editors",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			b, err := config.Schema()
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", b)
			return err
		},
	}
}

// readInput reads a file of at most so many bytes; - is stdin.
func readInput(file string, stdin io.Reader, most int64) ([]byte, error) {
	if file != "-" {
		return textfile.ReadFile(file, most)
	}
	text, err := textfile.ReadAll(stdin, most)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return text, nil
}

// unusableListTokens returns a warning for each list whose token_file the server would reject.
func unusableListTokens(cfg config.Config) (warnings []string) {
	const shortest, longest = 16, 4 << 10
	for _, name := range slices.Sorted(maps.Keys(cfg.InUse.Lists)) {
		file := cmp.Or(cfg.InUse.Lists[name], &config.ImageList{}).TokenFile
		text, err := textfile.ReadFile(file, longest)
		if err == nil && len(strings.TrimSpace(textfile.Secret(text))) < shortest {
			err = fmt.Errorf("%s has fewer than %d characters", file, shortest)
		}
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("in_use.lists.%s.token_file: %v: create it with openssl rand -hex 16", name, err))
		}
	}
	return warnings
}
