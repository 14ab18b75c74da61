// Package run has the commands that run and configure a server and its clients.
package run

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{serveCmd(), demoCmd(), setupCmd(), configCmd(), reloadCmd(), offlineCmd(), credentialProviderCmd()}
}
