package main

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
	"json": {"output json"}, "format": {"output", "log-format"}, "o": {"output"},
	"y": {"yes"}, "force": {"yes", "renew"}, "replace": {"renew"}, "out": {"dir"}, "n": {"dry-run"},
	"apply": {"write"}, "install": {"write"}, "remove": {"undo"}, "uninstall": {"undo"},
	"url": {"address", "server"}, "server": {"address"}, "host": {"address", "listen", "server"}, "addr": {"address", "listen"},
	"p": {"listen"}, "c": {"config"}, "config-file": {"config"}, "w": {"watch"}, "v": {"version"}, "arch": {"platform"}, "os": {"platform"},
}

// mistyped adds a suggestion to the error for an unknown flag.
func mistyped(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !errors.As(err, &unknown) {
		return usageError{err}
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
		return usageError{err}
	}
	return usageError{fmt.Errorf("%w: did you mean %s?", err, meant)}
}

// otherCommands maps commands of other programs to ours.
var otherCommands = map[string]string{
	"run": "serve", "start": "serve", "server": "serve", "up": "serve",
	"pull": "warm", "fetch": "warm", "prefetch": "warm", "preload": "warm",
	"rm": "purge", "delete": "purge", "remove": "purge", "evict": "purge", "clean": "purge", "prune": "purge",
	"info": "status", "stats": "status", "top": "status",
	"check": "config check", "validate": "config check", "test": "config check", "lint": "config check", "verify": "config check",
	"print": "config show", "view": "config show", "dump": "config show", "init": "config example",
	"install": "setup", "configure": "setup",
	"tls": "cert", "certificate": "cert", "certs": "cert", "mkcert": "cert",
}

// noArguments refuses an unknown command and suggests one.
func noArguments(cmd *cobra.Command, args []string) error {
	err := cobra.NoArgs(cmd, args)
	if err == nil {
		return nil
	}
	if other := otherCommands[strings.ToLower(args[0])]; other != "" {
		return fmt.Errorf("%w: did you mean %s?", err, strings.TrimPrefix(other, cmd.Name()+" "))
	}
	cmd.SuggestionsMinimumDistance = 2
	if len(args[0]) < 5 {
		cmd.SuggestionsMinimumDistance = 1 // of so short a word half would be another
	}
	near := cmd.SuggestionsFor(args[0])
	if len(near) > 0 {
		return fmt.Errorf("%w: did you mean %s?", err, strings.Join(near, " or "))
	}
	return err
}
