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

// otherWords maps flags of other programs to ours. The first that the command has is suggested.
var otherWords = map[string][]string{
	"format": {"log-format"}, "reason": {"because"}, "message": {"because"}, "m": {"because"}, "all": {"pushed"}, "backup": {"pushed"},
	"force": {"yes", "renew"}, "replace": {"renew"}, "out": {"dir"}, "n": {"dry-run"},
	"apply": {"write"}, "install": {"write"}, "remove": {"undo"}, "uninstall": {"undo"},
	"url": {"address", "server"}, "server": {"address"}, "host": {"address", "listen", "server"}, "addr": {"address", "listen"},
	"p": {"listen"}, "c": {"config"}, "config-file": {"config"}, "w": {"watch"}, "v": {"version"}, "arch": {"platform"}, "os": {"platform"},
}

// Mistyped adds a suggestion to the error for an unknown flag.
func Mistyped(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return Misuse(err)
	}
	if words := cmd.Flags().Args(); len(words) > 0 && cmd.HasAvailableSubCommands() { // the flag belongs to an unknown command
		return Misuse(NoArguments(cmd, words))
	}
	if cmd.Name() == "ls" && slices.Contains([]string{"a", "all", "q", "quiet", "digests", "no-trunc", "filter", "f"}, unknown.GetSpecifiedName()) {
		return Misuse(fmt.Errorf("%w: tidepool ls lists all tags, tidepool ls TEXT filters them, and --json has the full digests", err))
	}
	var has []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && f.Name != "help" {
			has = append(has, f.Name)
		}
	})
	name, meant := strings.ToLower(unknown.GetSpecifiedName()), ""
	for _, word := range otherWords[name] {
		if flag, _, _ := strings.Cut(word, " "); meant == "" && slices.Contains(has, flag) {
			meant = "--" + word
		}
	}
	if meant == "" && unknown.GetSpecifiedShortnames() == "" {
		meant = config.Meant(name, has)
	}
	if meant == "" {
		return Misuse(err)
	}
	return Misuse(fmt.Errorf("%w: did you mean %s?", err, meant))
}

// OtherCommands maps commands of other programs to ours.
var OtherCommands = map[string]string{
	"run": "serve", "start": "serve", "server": "serve", "up": "serve",
	"pull": "warm", "fetch": "warm", "prefetch": "warm", "preload": "warm",
	"evict": "purge", "clean": "purge", "invalidate": "refresh", "revalidate": "refresh",
	"info": "status", "top": "status", "ps": "status", "df": "status", "system": "status", "savings": "report", "saved": "report",
	"search": "ls", "tags": "ls", "catalog": "ls", "manifest": "show", "describe": "show", "who": "show", "pulls": "show", "explain": "why",
	"save": "export", "load": "import", "online": "offline off", "restart": "reload", "rollback": "tag",
	"trace": "doctor", "diagnose": "doctor", "unblock": "recall --undo",
	"check": "config check", "validate": "config check", "test": "config check", "lint": "config check", "verify": "config check",
	"print": "config show", "view": "config show", "dump": "config show", "init": "config example",
	"install": "setup", "configure": "setup",
	"tls": "cert", "certificate": "cert", "certs": "cert", "mkcert": "cert",
}

// commandHints are for words that have no single counterpart, or whose counterpart needs an explanation.
var commandHints = []struct {
	words []string
	hint  string
}{
	{[]string{"rm", "rmi", "remove", "drop"}, "use tidepool purge to remove a cached image, or tidepool delete to delete a pushed one"},
	{[]string{"prune", "gc"}, "eviction and garbage collection are automatic; use tidepool purge to free space now"},
	{[]string{"block", "deny", "ban", "quarantine"}, "use tidepool recall IMAGE --because REASON to stop serving an image"},
	{[]string{"update"}, "use tidepool refresh IMAGE to update a tag; for tidepool itself, see tidepool help upgrade"},
	{[]string{"image"}, "image commands are at the top level: tidepool ls, tidepool show IMAGE, tidepool purge IMAGE"},
	{[]string{"push"}, "push with a registry client such as docker, or use tidepool import for an archive"},
	{[]string{"set", "edit"}, "edit the configuration file, then run tidepool reload; see also tidepool help credentials"},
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
	if cmd.Name() == "token" && slices.Contains([]string{"rm", "remove", "delete"}, word) {
		return "did you mean revoke?"
	}
	if topic, ok := FindTopic(word); ok {
		return topic.hint + "; see tidepool help " + topic.Name
	}
	for _, h := range commandHints {
		if slices.Contains(h.words, word) {
			return h.hint
		}
	}
	if other := OtherCommands[word]; other != "" {
		return "did you mean " + strings.TrimPrefix(other, cmd.Name()+" ") + "?"
	}
	if near := cmd.SuggestionsFor(word); len(near) > 0 {
		return "did you mean " + strings.Join(near, " or ") + "?"
	}
	return ""
}
