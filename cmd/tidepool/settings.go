package main

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// settings adds the flags of the configuration to cmd, or only those in names, and returns a function that loads it.
func settings(cmd *cobra.Command, names ...string) func() (config.Loaded, error) {
	file := cmd.Flags().String("config", "", "configuration `FILE`; - is stdin (default: $TIDEPOOL_CONFIG, "+
		"$XDG_CONFIG_HOME/tidepool/config.yaml or /etc/tidepool/config.yaml, the first that is there)")
	given := map[string][]string{}
	for _, s := range config.Settings {
		if len(names) > 0 && !slices.Contains(names, s.Flag) {
			continue
		}
		flag := cmd.Flags().VarPF(&settingFlag{s, given}, s.Flag, "", s.Usage())
		if s.Kind == "" {
			flag.NoOptDefVal = "true"
		}
	}
	return func() (config.Loaded, error) {
		return config.Load(config.Inputs{File: *file, Flags: given, Env: os.Environ(), Stdin: cmd.InOrStdin()})
	}
}

// settingFlag is a flag that only stores its values. They are parsed together with the file, so that all faults are reported
// at once.
type settingFlag struct {
	config.Setting
	given map[string][]string
}

func (s *settingFlag) Set(text string) error {
	if !s.Repeated() {
		delete(s.given, s.Flag) // the last one counts
	}
	s.given[s.Flag] = append(s.given[s.Flag], text)
	return nil
}

func (s *settingFlag) String() string { return s.Default() }

func (s *settingFlag) Type() string {
	if s.Kind == "" {
		return "bool"
	}
	return s.Kind
}

// warn prints warnings on stderr.
func warn(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
	}
}

// output adds the flag --output. When cmd runs, the result says whether JSON was chosen.
func output(cmd *cobra.Command) (asJSON *bool) {
	form := cmd.Flags().String("output", "text", "`FORM` of the output: text or json")
	asJSON = new(bool)
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *form != "text" && *form != "json" {
			return usageError{fmt.Errorf("--output: %q is neither text nor json", *form)}
		}
		*asJSON = *form == "json"
		return nil
	}
	return asJSON
}
