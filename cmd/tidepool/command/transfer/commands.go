// Package transfer has the commands for backups and air-gapped transfer.
package transfer

import "github.com/spf13/cobra"

// Commands returns the group's commands in the order in which help shows them.
func Commands() []*cobra.Command {
	return []*cobra.Command{exportCmd(), importCmd(), verifyCmd(), inventoryCmd(), diffCmd()}
}
