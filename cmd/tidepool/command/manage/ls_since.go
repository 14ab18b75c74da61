package manage

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// listPulled prints the images that clients have pulled within a period, as a list that export -f reads.
func listPulled(cmd *cobra.Command, find cli.AdminFinder, since, search string, here, asJSON bool) error {
	var period config.Duration
	if err := period.UnmarshalText([]byte(since)); err != nil || period <= 0 {
		return cli.Misuse(fmt.Errorf("--since: %q is not a duration such as 90m, 2h or 7d", since))
	}
	path := cli.PathFor(images.PulledPath+"?"+url.Values{"since": {time.Duration(period).String()}, "search": {search}}.Encode(), here)
	doc, err := cli.Shown(cmd, find, path, nil, asJSON, func(out io.Writer, doc images.Pulled) error {
		for _, i := range doc.Images {
			if _, err := fmt.Fprintln(out, cli.Printable(i.Name())); err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case len(doc.Silent) > 0:
		return cli.Partial(fmt.Errorf("the list is missing the pulls from %s, which did not respond", cli.Printable(strings.Join(doc.Silent, ", "))))
	case doc.More:
		return cli.Partial(errors.New("the list is missing the earliest pulls, because the server remembers only the last few thousand: choose a " +
			"shorter period"))
	case len(doc.Images) == 0:
		fmt.Fprintln(cmd.ErrOrStderr(), "no matching image was pulled within", since)
	}
	return nil
}
