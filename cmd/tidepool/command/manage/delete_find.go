package manage

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/imagename"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// deletable is what the arguments of tidepool delete stand for.
type deletable struct {
	refs       []content.Ref
	incomplete error // why some may be missing
}

// findDeletable returns the images that texts stand for. REPOSITORY:* includes those that the list of tags does not lead to.
func findDeletable(cmd *cobra.Command, registry *remote.Flags, cfg config.Loaded, texts []string) (*remote.Client, deletable, error) {
	var found deletable
	src, choices, err := registry.FindEach(cmd.Context(), cfg, texts, 0, true)
	if err != nil {
		return nil, found, err
	}
	pushed := sync.OnceValue(func() map[content.Ref][]content.Ref {
		all, err := listPushed(cmd.Context(), registry, cfg)
		if err != nil {
			found.incomplete = cli.Partial(fmt.Errorf("untagged and overwritten images may stay, because they cannot be listed: %s",
				cli.Printable(err.Error())))
		}
		byRepo := map[content.Ref][]content.Ref{}
		for _, m := range all {
			repo := m.Ref().Repository()
			byRepo[repo] = append(byRepo[repo], m.Ref())
		}
		return byRepo
	})
	var refs []content.Ref
	for _, c := range choices {
		if strings.HasSuffix(imagename.Clean(c.Text), ":*") && c.Repo.Repo != "" && pushed()[c.Repo] != nil {
			c.Refs, c.Err = append(c.Refs, pushed()[c.Repo]...), nil // it has every pushed tag too
		}
		if c.Err != nil {
			_ = src.Close()
			return nil, found, errors.Join(c.Err, errors.Unwrap(found.incomplete))
		}
		refs = append(refs, c.Refs...)
	}
	seen := map[content.Ref]bool{}
	found.refs = slices.DeleteFunc(refs, func(ref content.Ref) bool {
		isRepeated := seen[ref]
		seen[ref] = true
		return isRepeated
	})
	return src, found, nil
}

// listPushed returns all pushed manifests of a tidepool, and nothing for another registry.
func listPushed(ctx context.Context, registry *remote.Flags, cfg config.Loaded) ([]backup.Manifest, error) {
	if len(registry.About(ctx, cfg, "").IDs) == 0 {
		return nil, nil
	}
	admin, err := registry.AdminOf(cfg)
	if err != nil {
		return nil, err
	}
	var doc backup.Pushed
	_, err = admin.CallLong(ctx, http.MethodGet, backup.Path, nil, &doc)
	if err == nil && len(doc.Silent) > 0 {
		err = fmt.Errorf("%s did not respond", strings.Join(doc.Silent, ", "))
	}
	return doc.Manifests, err
}
