package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// Mistyped adds a suggestion to the error for an unknown flag.
func Mistyped(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return Misuse(err)
	}
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasAvailableSubCommands() { // the flag belongs to an unknown command
		return Misuse(NoArguments(cmd, words))
	}
	var has []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			has = append(has, f.Name)
		}
	})
	if meant := config.Meant(unknown.GetSpecifiedName(), has); meant != "" && unknown.GetSpecifiedShortnames() == "" {
		err = fmt.Errorf("%w: did you mean %s?", err, meant)
	}
	return Misuse(err)
}

// NoArguments rejects an unknown command, and points to the right one.
func NoArguments(cmd *cobra.Command, args []string) error {
	err := cobra.NoArgs(cmd, args)
	if err == nil {
		return nil
	}
	if hint := Suggestion(cmd, args[0]); hint != "" {
		return fmt.Errorf("%w: %s", err, hint)
	}
	return err
}

// Suggestion returns what to do instead of running an unknown command; "" if nothing comes close.
func Suggestion(cmd *cobra.Command, word string) string {
	word = strings.ToLower(word)
	cmd.SuggestionsMinimumDistance = 2
	if len(word) < 5 {
		cmd.SuggestionsMinimumDistance = 1 // two edits would turn so short a word into any other
	}
	if topic, ok := FindTopic(word); ok {
		return topic.hint + "; see tidepool help " + topic.Name
	}
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		path := cmd.CommandPath() + " "
		return "did you mean " + path + strings.Join(slices.Compact(near), " or "+path) + "?"
	}
	return ""
}
