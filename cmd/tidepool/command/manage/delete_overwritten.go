package manage

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

const rowsPerPage = 100

// countOverwritten returns how many earlier images of the tags in a plan stay, by repository. They may take far more space than what is
// deleted. It is only a hint, so without an admin listener it returns nothing.
func countOverwritten(cmd *cobra.Command, registry *remote.Flags, cfg config.Loaded, plan *deletion.Plan) map[string]int {
	isDeleted, counts := map[string]bool{}, map[string]int{}
	for _, x := range plan.Images {
		isDeleted[x.Image+"@"+x.Digest] = true
		for _, tag := range x.Tags {
			isDeleted[x.Image+":"+tag], counts[x.Image] = x.Error == "", 0
		}
	}
	admin, err := registry.AdminOf(cfg)
	if err != nil || registry.Address != "" && !cmd.Flags().Changed("server") { // $TIDEPOOL_SERVER may name another server
		return nil
	}
	for repo := range counts {
		query := url.Values{"repository": {repo}, "untagged": {"true"}, "sort": {"-name"}, "limit": {strconv.Itoa(rowsPerPage)}}
		for offset, more := 0, true; more; offset += rowsPerPage {
			var page struct {
				Tags []images.StoredImage
				More bool
			}
			query.Set("offset", strconv.Itoa(offset))
			if _, err := admin.Call(cmd.Context(), http.MethodGet, "/api/v1/tags?"+query.Encode(), nil, &page); err != nil {
				return nil
			}
			for _, x := range page.Tags {
				if isDeleted[repo+":"+x.FormerTag] && !isDeleted[x.Image] && x.Retention.IsProtected() {
					counts[repo]++
				}
			}
			more = page.More && len(page.Tags) > 0 && strings.Contains(page.Tags[len(page.Tags)-1].Image, "@") // untagged images come first
		}
	}
	return counts
}

func reportOverwritten(out io.Writer, counts map[string]int) {
	for _, repo := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[repo]; n > 0 {
			fmt.Fprintln(out, cli.Printable(fmt.Sprintf("%s keeps %s of the deleted tags: delete by digest, or delete '%[1]s:*' to remove all images",
				repo, cli.Count(n, "overwritten image"))))
		}
	}
}
