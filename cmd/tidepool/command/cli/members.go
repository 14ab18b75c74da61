package cli

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
)

// HereFlag adds the flag --here.
func HereFlag(cmd *cobra.Command, usage string) *bool {
	return cmd.Flags().Bool("here", false, usage)
}

// OnlyHere is the usage of --here for commands that list something.
const OnlyHere = "only what this cluster member has"

// PathFor returns the path of a document, of one member if here is set, and of all if not.
func PathFor(path string, here bool) string {
	mark := "?"
	if strings.Contains(path, mark) {
		mark = "&"
	}
	return path + mark + "here=" + strconv.FormatBool(here)
}

// Incomplete returns the error for a list that lacks what some members or the bucket have; nil: all have responded.
func Incomplete(silent []string) error {
	if len(silent) == 0 {
		return nil
	}
	return Partial(fmt.Errorf("%s did not respond, so anything that is only there is not listed", Printable(strings.Join(silent, ", "))))
}
