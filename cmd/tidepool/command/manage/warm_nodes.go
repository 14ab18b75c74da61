package manage

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/nodes"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/workloads"
)

// isImage reports whether an entry of a list is an image, with or without the digest that a pod runs.
func isImage(entry, image string) bool { return entry == image || strings.HasPrefix(entry, image+"@") }

// addBootImages makes sure that the list has all that a new node needs, under the same names.
func addBootImages(o *inuse.ListOrder, c *workloads.Cluster) {
	for i, image := range c.BootImages {
		image = imagelist.FullyQualified(image)
		c.BootImages[i] = image
		if !slices.ContainsFunc(o.Images, func(entry string) bool { return isImage(entry, image) }) {
			o.Images = append(o.Images, image)
		}
	}
	for _, n := range c.Nodes {
		for i, image := range n.FirstImages {
			n.FirstImages[i] = imagelist.FullyQualified(image)
		}
	}
}

// sendNodes follows a list with its nodes. They have a route of their own.
func sendNodes(ctx context.Context, server *cli.AdminClient, listPath string, c workloads.Cluster, list inuse.ListReplaced) error {
	c.NotKept = map[string]string{}
	for _, x := range slices.Concat(list.Skipped, list.Failed) {
		if i := slices.IndexFunc(c.BootImages, func(image string) bool { return isImage(x.Image, image) }); i >= 0 {
			c.NotKept[c.BootImages[i]] = x.Error
		}
	}
	if _, err := server.CallLong(ctx, http.MethodPut, listPath+nodes.Suffix, c, &struct{}{}); err != nil {
		return fmt.Errorf("the list was replaced, but not its nodes: %w", err)
	}
	return nil
}
