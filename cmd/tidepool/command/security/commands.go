// Package security has the commands for access, certificates, quarantine and recalls.
package security

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{accessCmd(), passwdCmd(), tokenCmd(), certCmd(), admitCmd(), recallCmd()}
}
