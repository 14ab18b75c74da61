// Package manage has the commands that list, fetch and remove images.
package manage

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{lsCmd(), showCmd(), historyCmd(), refreshCmd(), warmCmd(), pinCmd(), unpinCmd(), purgeCmd(), tagCmd(),
		deleteCmd(), bucketCmd()}
}
