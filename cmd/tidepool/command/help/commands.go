// Package help has the commands that describe the binary itself: help, man pages and the version.
package help

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{versionCmd(), manCmd()}
}
