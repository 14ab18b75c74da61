// Package monitor has the commands that monitor and troubleshoot a server.
package monitor

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{statusCmd(), healthCmd(), reportCmd(), whyCmd(), doctorCmd(), ringCmd(), debugCmd()}
}
