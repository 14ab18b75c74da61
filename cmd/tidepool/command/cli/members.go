package cli

import (
	"fmt"
	"io"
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

// ReportSilent writes which members of the cluster did not answer.
func ReportSilent(out io.Writer, silent []string) error {
	if len(silent) == 0 {
		return nil
	}
	_, err := fmt.Fprintf(out, "%s did not respond, so anything that is only there is not listed\n", Printable(strings.Join(silent, ", ")))
	return err
}
