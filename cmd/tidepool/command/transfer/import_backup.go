package transfer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer/restore"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// findBackups finds the backups among the archives.
func (x *importing) findBackups(cmd *cobra.Command) error {
	for _, a := range x.archives {
		b, err := restore.Open(a)
		if err != nil {
			return err
		}
		if b != nil {
			x.backups = append(x.backups, b)
		}
	}
	hasDecisions := slices.ContainsFunc(x.backups, func(b *restore.Backup) bool { return b.Catalog.Decisions != nil })
	if x.decisions && !hasDecisions {
		return cli.Misuse(errors.New("--decisions: only a bundle from tidepool export --backup has decisions"))
	}
	// Recalls are not restored implicitly, because that takes the admin permission and a trusted file.
	hasRecalls := slices.ContainsFunc(x.backups, func(b *restore.Backup) bool { return len(b.Catalog.Recalled) > 0 })
	if hasRecalls && x.isForTidepool() && !cmd.Flags().Changed("decisions") {
		return cli.Misuse(errors.New("the backup has recalls: pass --decisions to restore them, or --decisions=false to leave out the recalls " +
			"and the recalled images; nothing was imported"))
	}
	// The newest goes first, so that no tag points to an older image in between.
	slices.SortStableFunc(x.backups, func(a, b *restore.Backup) int { return b.Created.Compare(a.Created) })
	return nil
}

// transfers returns the archives that are not backups. Only these are compared with the site's records, and enter them.
func (x *importing) transfers() []bundle.Archive {
	return slices.DeleteFunc(slices.Clone(x.archives), func(a bundle.Archive) bool {
		return slices.ContainsFunc(x.backups, func(b *restore.Backup) bool { return a == b.Bundle })
	})
}

func (x *importing) restorer() restore.Images {
	return restore.Images{Importer: x.importer, KeepsOrder: x.keepsOrder, AsNewest: x.asNewest, DryRun: x.dryRun}
}

// importSelected imports the images that were chosen from the archives that do not say that they are backups.
func (x *importing) importSelected(ctx context.Context, selected []bundle.Archive, done func(bundle.Result)) {
	x.importer.From = selected
	all := x.transfers()
	switch {
	case x.dryRun:
		x.importer.Preview(ctx, done)
	case x.keepsOrder && len(all) == 1 && restore.MayBeEarlierBackup(all[0]):
		x.restorer().RestoreUndated(ctx, selected, all[0].(*bundle.Bundle).Created, done)
	default:
		x.importer.Run(ctx, done)
	}
}

// restoreBackup restores the lists and recalls first, so that no image is unprotected or wrongly served in between.
func (x *importing) restoreBackup(cmd *cobra.Command, b *restore.Backup, report func(bundle.Result)) error {
	ctx := cmd.Context()
	images := x.restorer()
	if !x.keepsOrder {
		cli.Warn(cmd, []string{"this registry cannot restore push times, so its retention rules will count the restored tags as the newest"})
	}
	if b.Catalog.Decisions == nil || !x.decisions {
		if d := b.Catalog.Decisions; d != nil && len(d.Pins)+len(d.Lists) > 0 {
			cli.Warn(cmd, []string{"the backup's pins, rollbacks, recalls, admissions and lists of images in use are restored only with --decisions"})
		}
		images.Restore(ctx, b, report)
		return nil
	}
	t, err := x.registry.Admin()
	if err != nil {
		return err
	}
	images.Admin = forBackups(t)
	defer images.Admin.Close()
	if x.dryRun {
		images.Restore(ctx, b, report)
		return nil
	}
	pins, silent, err := b.Decide(ctx, images.Admin)
	if err != nil {
		return fmt.Errorf("--decisions: %s%s: %w; nothing was imported", t.URL, backup.RestorePath, err)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "restored the recalls, admissions and lists of images in use; newer ones stay")
	if len(silent) > 0 {
		cli.Warn(cmd, []string{cli.Printable(strings.Join(silent, ", ") + " did not respond, and will get the decisions later")})
	}
	images.Restore(ctx, b, report)
	for _, p := range pins {
		report(b.Pin(ctx, images.Admin, p))
	}
	return nil
}

// forBackups returns a client that reuses its connections, because it makes a request for each blob.
func forBackups(t *cli.AdminClient) *restore.Admin {
	client := *t.HTTP
	client.Transport = &http.Transport{MaxIdleConnsPerHost: 32, DisableCompression: true, ResponseHeaderTimeout: time.Hour}
	return &restore.Admin{URL: t.URL, Token: t.Token, Client: &client}
}
