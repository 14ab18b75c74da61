package transfer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer/restore"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// backupFlag returns the flag that makes the bundle a backup; empty: it is none.
func (x *exporting) backupFlag() string {
	switch {
	case x.backup:
		return "--backup"
	case x.pushed:
		return "--pushed"
	}
	return ""
}

// checkBackup rejects flags that would make a backup incomplete, or let its import delete images.
func (x *exporting) checkBackup(cmd *cobra.Command, images []string) error {
	if len(images) > 0 {
		return fmt.Errorf("%s exports all pushed images, so it takes no image names", x.backupFlag())
	}
	for _, flag := range []string{"file", "want", "platform", "newest", "list", "have", "since", "deltas"} {
		if cmd.Flags().Changed(flag) {
			return fmt.Errorf("%s writes a complete backup, so it cannot be combined with --%s", x.backupFlag(), flag)
		}
	}
	if x.registry.Address == remote.FromUpstreams {
		return fmt.Errorf("%s reads from tidepool, so it cannot be combined with --from %s", x.backupFlag(), remote.FromUpstreams)
	}
	return nil
}

// everythingPushed returns the request for --pushed.
func (x *exporting) everythingPushed(cmd *cobra.Command, cfg config.Loaded) (r bundle.Request, err error) {
	t, err := x.registry.Admin()
	if err != nil {
		return r, err
	}
	if r, err = requestCatalog(cmd.Context(), t, backup.Path); err != nil {
		return r, err
	}
	if len(r.Images) == 0 {
		return r, errors.New("nothing was pushed to this server, so there is nothing to back up; cached images can be exported by name")
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "--pushed leaves out pins, rollbacks and other decisions: --backup includes them")
	var registries []string
	for _, i := range r.Images {
		registries = append(registries, i.Name.Registry)
	}
	// A nightly backup must not count as use, or retention would never delete anything.
	x.registry.Inspects = true
	cmd.SetContext(content.WithRequester(cmd.Context(), &content.Requester{Purpose: content.ToInspect}))
	registry, err := x.registry.Open(cfg, registries, false)
	x.source = withUnsigned{registry, forBackups(t)}
	return r, err
}

// withUnsigned reads from the admin API what the registry API denies for lack of a signature. A backup does not need the push permission.
type withUnsigned struct {
	closingSource
	admin *restore.Admin
}

func (s withUnsigned) Resolve(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.closingSource.Resolve(ctx, ref, want)
	if errors.Is(err, content.ErrUnsigned) {
		return s.admin.Resolve(ctx, ref, want)
	}
	return a, err
}

func (s withUnsigned) Open(ctx context.Context, ref content.Ref, want content.Want) (content.Answer, error) {
	a, err := s.closingSource.Open(ctx, ref, want)
	if errors.Is(err, content.ErrUnsigned) {
		return s.admin.Open(ctx, ref, want)
	}
	return a, err
}

func (s withUnsigned) Close() error { return errors.Join(s.closingSource.Close(), s.admin.Close()) }

// everything returns the request for --backup.
func (x *exporting) everything(ctx context.Context) (r bundle.Request, err error) {
	t, err := x.registry.Admin()
	if err != nil {
		return r, err
	}
	r, err = requestCatalog(ctx, t, backup.CatalogPath)
	x.source = forBackups(t)
	return r, err
}

// requestCatalog returns the request for what a route lists. Each tag has the digest that was pushed to it, whatever a pull would get.
func requestCatalog(ctx context.Context, t *cli.AdminClient, path string) (r bundle.Request, err error) {
	var doc backup.Catalog
	body, err := t.CallLong(ctx, http.MethodGet, path, nil, &doc)
	if err != nil {
		return r, err
	}
	if len(doc.Silent) > 0 {
		const why = "no response, or an earlier version, so what is stored only there is missing; if a member will not return, run tidepool ring --lost"
		r.Absent = []bundle.LeftOut{{Image: strings.Join(doc.Silent, ", "), Error: why}}
	}
	for _, m := range doc.Manifests {
		r.Images = append(r.Images, bundle.Wanted{Name: m.Ref(), Digest: m.Digest})
	}
	r.Gaps = doc.Gaps
	r.Backup = &bundle.Backup{Catalog: body, Complete: doc.Decisions != nil, Pinned: doc.Pinned()}
	return r, nil
}
