package manage

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

var imageOrders = map[string]func(a, b images.StoredImage) int{
	"name":      func(a, b images.StoredImage) int { return cmp.Compare(a.Image, b.Image) },
	"size":      func(a, b images.StoredImage) int { return cmp.Compare(b.Size, a.Size) },
	"last-pull": func(a, b images.StoredImage) int { return b.Pulled.Compare(a.Pulled) },
}

func lsCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "ls [TEXT]",
		SuggestFor: []string{"search", "tags", "catalog"},
		Aliases:    []string{"list", "images"},
		Short:      "List cached and pushed images",
		Long: `List the tags that a running server and the other members of its cluster have stored, or only those whose names contain TEXT. STORED
shows whether an image is complete, or else which of its platforms are. RETENTION shows whether it is cached (and may be evicted), pinned,
pushed, or held by tidepool tag. LAST PULL is when the tag was last requested, in UTC or on a terminal how long ago. DIGEST is what a new node
gets, unless NOTE says that pulls fail.

Signatures, attestations and SBOMs are not listed separately. To list their tags, search for part of one, such as sha256-. Images that
were imported, pushed or pinned by digest have no tag; tidepool pin lists them.

--repositories instead shows what fills the disk, largest first. OWN is what only that repository has, and SHARED is what others have too, so
removing the repository does not free it. The total counts shared bytes once, and equals the disk's use in tidepool status. In a cluster,
every replica counts.

--since instead lists the images that clients have pulled within that period, by tag or by digest, one per line with its digest. To find the
images of a Helm chart or an operator, install it once through tidepool and pass this list to tidepool export -f.

The exit code is 3 if the list is truncated, or a member or the bucket did not respond.`,
		Example: "  tidepool ls\n  tidepool ls ghcr.io/org --output json\n  tidepool ls --repositories\n  tidepool ls --since 2h > images.txt",
		Args:    cobra.MaximumNArgs(1),
	}
	find, asJSON, here := cli.AdminFlags(cmd), cli.OutputFlags(cmd), cli.HereFlag(cmd, cli.OnlyHere)
	since := cmd.Flags().String("since", "", "list the images that clients have pulled within this `DURATION`, such as 2h, for tidepool export -f")
	by := cmd.Flags().String("sort", "name", "`ORDER` of the list: name, size (largest first) or last-pull (latest first)")
	byRepository := cmd.Flags().Bool("repositories", false, "list repositories with their own and shared bytes on disk, largest first")
	cmd.MarkFlagsMutuallyExclusive("since", "sort", "repositories")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("since") {
			return listPulled(cmd, find, *since, strings.Join(args, ""), *here, *asJSON)
		}
		if *byRepository {
			return listRepositories(cmd, find, strings.Join(args, ""), *here, *asJSON)
		}
		order := imageOrders[*by]
		if order == nil {
			return cli.Misuse(fmt.Errorf("--sort: %q is none of name, size and last-pull", *by))
		}
		path := cli.PathFor("/api/v1/images?search="+url.QueryEscape(strings.Join(args, "")), *here)
		isVerbatim := *asJSON && *by == "name" // the server's own order
		list, err := cli.Shown(cmd, find, path, nil, isVerbatim, func(out io.Writer, list images.Images) error {
			slices.SortStableFunc(list.Images, order)
			if *asJSON {
				return cli.PrintJSON(out, list)
			}
			return showImages(out, cmd.ErrOrStderr(), list)
		})
		return cmp.Or(err, incomplete(list.Silent, list.More))
	}
	return cmd
}

// incomplete returns the error for a list that lacks some members' images or is truncated; nil: it is complete.
func incomplete(silent []string, isTruncated bool) error {
	if isTruncated {
		return errors.Join(cli.Incomplete(silent), cli.Partial(errors.New("the list is truncated: narrow it with tidepool ls TEXT")))
	}
	return cli.Incomplete(silent)
}

func showImages(out, notes io.Writer, list images.Images) error {
	if len(list.Images) == 0 {
		fmt.Fprintln(out, "no images found")
		fmt.Fprintln(notes, "images that were imported, pushed or pinned by digest have no tag: tidepool pin lists them")
		return nil
	}
	table := cli.NewTable(out, "IMAGE", "DIGEST", "STORED", "SIZE", "RETENTION", "LAST PULL", "NOTE").Optional("DIGEST", "RETENTION", "STORED")
	for _, i := range list.Images {
		stored, kept, pulled := "complete", "cached", any("-")
		if !i.Whole {
			stored = "partial"
		}
		if !i.Whole && len(i.Platforms) > 0 {
			stored = strings.Join(i.Platforms, ", ")
		}
		switch {
		case i.Retention.String() == "held":
			kept = "held"
		case i.Pushed:
			kept = "pushed"
		case i.Pinned:
			kept = "pinned"
		}
		if !i.Pulled.IsZero() {
			pulled = i.Pulled
		}
		note := noteOn(i.State, i.Fails)
		if i.Rejected != "" {
			note = strings.TrimPrefix(note+"; "+stillServed(i.Image, i.Digest, i.Rejected), "; ")
		}
		if !i.PinnedDigest.IsZero() {
			note = strings.TrimPrefix(note+"; pinned at "+cli.ShortDigest(i.PinnedDigest.String()), "; ")
		}
		table.Row(i.Image, cli.ShortDigest(i.Digest), stored, cli.Size(i.Size), kept, pulled, note)
	}
	return table.Flush()
}

// noteOn explains why a tag does not simply resolve to what its upstream has.
func noteOn(state string, fails bool) string {
	words := strings.ReplaceAll(state, "_", " ")
	switch {
	case fails:
		return "pulls fail: " + words
	case state == "" || state == "deleted_upstream":
		return words
	}
	return "newer image " + words
}
