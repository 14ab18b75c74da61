package manage

import (
	"cmp"
	"fmt"
	"io"
	"net/url"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

// listRepositories shows what fills the disk, from the same route as the web UI.
func listRepositories(cmd *cobra.Command, find cli.AdminFinder, search string, here, asJSON bool) error {
	query := url.Values{"sort": {"size"}, "untagged": {"true"}, "limit": {strconv.Itoa(images.MaxRepositories)}, "search": {search}}
	list, err := cli.Shown(cmd, find, cli.PathFor("/api/v1/repositories?"+query.Encode(), here), nil, asJSON, showRepositories)
	return cmp.Or(err, incomplete(list.Silent, list.More))
}

func showRepositories(out io.Writer, list images.RepositoryList) error {
	table := cli.NewTable(out, "REPOSITORY", "IMAGES", "SIZE", "OWN", "SHARED", "RETENTION", "LAST PULL").Optional("LAST PULL", "IMAGES", "RETENTION")
	for _, r := range list.Repositories {
		own, shared, pulled := "-", "-", any("-")
		if r.Sharing != nil {
			own, shared = cli.Size(r.Own), cli.Size(r.Shared)
		}
		if !r.Pulled.IsZero() {
			pulled = r.Pulled
		}
		table.Row(r.Name, r.Tags, cli.Size(r.Size), own, shared, r.Retention.String(), pulled)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if len(list.Repositories) == 0 {
		fmt.Fprintln(out, "no repositories found")
	}
	if d := list.Disk; d != nil {
		fmt.Fprintf(out, "total on disk: %s = %s own + %s shared (counted once) + %s in no repository\n",
			cli.Size(d.Used), cli.Size(d.Own), cli.Size(d.Shared), cli.Size(d.Other))
		if d.HasBucket {
			fmt.Fprintln(out, "of images in the bucket, only the copies on disk count")
		}
	}
	return nil
}
