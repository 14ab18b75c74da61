package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// ConfigFlags adds the flags of the configuration to cmd, or only those in names, and returns a function that loads it.
func ConfigFlags(cmd *cobra.Command, names ...string) func() (config.Loaded, error) {
	file := cmd.Flags().String("config", "", "configuration `FILE`; - is stdin (default: the first that exists of $TIDEPOOL_CONFIG, "+
		"$XDG_CONFIG_HOME/tidepool/config.yaml and /etc/tidepool/config.yaml)")
	GroupFlags(cmd, configurationFlags, "config")
	given := map[string][]string{}
	for _, s := range config.Settings {
		if len(names) > 0 && !slices.Contains(names, s.Flag) {
			continue
		}
		flag := cmd.Flags().VarPF(&settingFlag{s, given}, s.Flag, "", s.Usage())
		GroupFlags(cmd, configurationFlags, s.Flag)
		if s.Kind == "" {
			flag.NoOptDefVal = "true"
		}
	}
	return func() (config.Loaded, error) {
		return config.Load(config.Inputs{IsClient: len(names) > 0, File: *file, Flags: given, Env: os.Environ(), Stdin: cmd.InOrStdin()})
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

func (s *settingFlag) Type() string { return cmp.Or(s.Kind, "bool") }

// Warn prints warnings on stderr.
func Warn(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(Escaping{cmd.ErrOrStderr()}, "warning:", w)
	}
}

// OutputFlags adds the flags that choose between text and JSON. When cmd runs, the result says whether JSON was chosen. A command whose -o is its
// OutputFlags file must add that flag first.
func OutputFlags(cmd *cobra.Command) (asJSON *bool) {
	flags, shorthand := cmd.Flags(), "o"
	if flags.ShorthandLookup(shorthand) != nil {
		shorthand = ""
	}
	form := flags.StringP("output", shorthand, "text", "output `FORMAT`: text or json")
	flags.StringVar(form, "format", "text", "docker's name for --output")
	flags.Lookup("format").Hidden = true
	asJSON = flags.Bool("json", false, "same as --output json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		switch {
		case *form != "text" && *form != "json":
			return Misuse(fmt.Errorf("--output: %q is neither text nor json; to select fields, pipe --json into jq", *form))
		case *asJSON && *form == "text" && flags.Changed("output"):
			return Misuse(errors.New("--json contradicts --output text"))
		}
		*asJSON = *asJSON || *form == "json"
		return nil
	}
	return asJSON
}

// YesFlag adds the flag that skips a confirmation prompt.
func YesFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
}

// Many commands share the flags of these groups. Help shows them after a command's own.
const (
	ConnectionFlags    = "Connection flags"
	configurationFlags = "Configuration flags"
)

// GroupAnnotation is the annotation that holds the group of a flag.
const GroupAnnotation = "group"

// GroupFlags moves flags into one of the shared groups.
func GroupFlags(cmd *cobra.Command, group string, names ...string) {
	for _, name := range names {
		_ = cmd.Flags().SetAnnotation(name, GroupAnnotation, []string{group}) // fails only for a flag that the command does not have
	}
}

type flagGroup struct {
	Title string
	Flags *pflag.FlagSet
}

// FlagGroups returns the flags of a command, its own first.
func FlagGroups(cmd *cobra.Command) (groups []flagGroup) {
	cmd.InitDefaultHelpFlag()
	for _, title := range []string{"Flags", ConnectionFlags, configurationFlags} {
		flags := pflag.NewFlagSet(title, pflag.ContinueOnError)
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Name != "help" && cmp.Or(strings.Join(f.Annotations[GroupAnnotation], ""), "Flags") == title {
				flags.AddFlag(f)
			}
		})
		if flags.HasAvailableFlags() {
			groups = append(groups, flagGroup{title, flags})
		}
	}
	return groups
}

// ChooseOne is run for a command that only has subcommands.
func ChooseOne(cmd *cobra.Command, _ []string) error {
	_ = cmd.Help() // to stdout, which cannot be helped if it fails
	return Misuse(errors.New("specify a command"))
}

// OneArgument accepts exactly one argument.
func OneArgument(say string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) != 1 {
			return fmt.Errorf("%s (exactly one argument is expected)", say)
		}
		return nil
	}
}
