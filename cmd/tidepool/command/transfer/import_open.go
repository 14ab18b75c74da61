package transfer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/scratch"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// open reads the configuration and the files, and opens the registry.
func (x *importing) open(cmd *cobra.Command, files []string) (err error) {
	if x.cfg, err = x.registry.Locate(cmd.Context(), x.decisions); err != nil {
		return err
	}
	x.names.Registry = strings.Trim(x.names.Registry, "/")
	if x.registry.Address == "" && x.cfg.Hosted(x.cfg.DefaultUpstream) {
		x.names.Own = x.cfg.DefaultUpstream
	}
	about := x.registry.About(cmd.Context(), x.cfg, "")
	x.servers = about.IDs
	x.keepsOrder = about.Schema != 0
	x.names.StandIn = about.StandIn
	cmd.SetContext(scratch.WithFallbacks(cmd.Context(), scratchDirs(x.cfg, files)...))
	if err = x.openArchives(cmd, files); err != nil {
		return err
	}
	if x.registries, err = registriesOf(x.archives); err != nil {
		return err
	}
	x.warnStandIn(cmd)
	if err = x.findBackups(cmd); err != nil {
		return err
	}
	if x.lists, err = x.readLists(cmd.Context()); err != nil {
		return fmt.Errorf("%w; nothing was imported", err)
	}
	others := slices.Concat(x.lists.Registries(), recalledIn(x.archives), x.replacedImages(cmd.Context(), "").registries())
	x.to, err = x.registry.Open(x.cfg, slices.Concat(x.registries, others, []string{content.ListsRegistry}), x.asksForPush())
	return err
}

// asksForPush reports whether tokens must allow pushes. Quay creates a repository as soon as it issues one, even in a dry run.
func (x *importing) asksForPush() bool {
	return !x.dryRun || x.isForTidepool()
}

func (x *importing) isForTidepool() bool { return len(x.servers) > 0 || x.registry.Address == "" }

// close closes what open has opened, also if that failed.
func (x *importing) close() {
	for _, a := range x.archives {
		_ = a.Close()
	}
	if x.to != nil {
		_ = x.to.Close()
	}
}

// openArchives opens the files. With trusted keys it reads all of them first.
func (x *importing) openArchives(cmd *cobra.Command, files []string) error {
	trusted, err := x.keys.read(cmd)
	if err != nil {
		return err
	}
	for _, name := range files {
		a, faults, err := bundle.OpenArchive(cmd.Context(), name, x.names, trusted)
		if err != nil {
			return fmt.Errorf("%w; nothing was imported", x.keys.explain(err))
		}
		x.archives = append(x.archives, a)
		if _, isBundle := a.(*bundle.Bundle); isBundle && x.names.Base+x.names.Registry != "" {
			cli.Warn(cmd, []string{name + " is a tidepool bundle: its images keep their names, regardless of --name and --registry"})
		}
		if b, ok := a.(*bundle.Bundle); ok && len(trusted) > 0 && !x.keepGoing {
			if faults = readAll(cmd, b, name); len(faults) > 0 {
				return fmt.Errorf("%w; nothing was imported: --keep-going imports the rest", errors.Join(faults...))
			}
		}
		if b, ok := a.(*bundle.Bundle); ok && airgap.IsInFuture(b.Created, currentTime(cmd.Context())) {
			cli.Warn(cmd, []string{fmt.Sprintf("%s is dated %s, which is in the future, so bundles written before then will count as older: check the "+
				"clocks of this host and of the exporting host", name, b.Created.Format(time.DateOnly))})
		}
		if foreign, ok := a.(*bundle.Foreign); ok {
			faults = nil // its images report their own
			if n := slices.IndexFunc(foreign.LeftOut, func(l bundle.LeftOut) bool { return l.Image == "" }); n >= 0 {
				faults = append(faults, fmt.Errorf("%s: %s", name, foreign.LeftOut[n].Error))
			}
		}
		for _, f := range faults {
			cli.Warn(cmd, []string{cli.Printable(f.Error())})
		}
		cli.Warn(cmd, airgap.WrongSizes(a))
	}
	return nil
}

// registriesOf returns the registries that the images of archives are named after.
func registriesOf(archives []bundle.Archive) (names []string, err error) {
	for _, a := range archives {
		for _, i := range a.Held() {
			ref, err := i.Ref()
			if err != nil {
				return nil, err
			}
			names = append(names, ref.Registry)
		}
	}
	return names, nil
}

// prepare finds out which images to import, and how many bytes the registry needs for them.
func (x *importing) prepare(ctx context.Context) (need int64, err error) {
	x.lists.At, x.lists.DryRun = x.to, x.dryRun
	if err := x.lists.Plan(ctx); err != nil {
		return 0, err
	}
	x.importer = &bundle.Importer{To: x.to, From: x.lists.Select(x.transfers()), Sessions: sessions()}
	for _, b := range x.backups {
		x.importer.From = append(x.importer.From, b.Bundle)
	}
	return x.importer.Need(ctx)
}

// scratchDirs returns where temporary files go if the system's directory is read-only, as in a container.
func scratchDirs(cfg config.Loaded, files []string) []string {
	cache, _ := os.UserCacheDir()
	return []string{cfg.Data, "/var/tmp", cache, filepath.Dir(files[0]), "/dev/shm"}
}

// sessions returns the directory that remembers unfinished uploads.
func sessions() bundle.Sessions {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return bundle.Sessions(filepath.Join(dir, "tidepool-uploads"))
}

// warnRegistry says how to import images that another tool has named after a registry that takes no pushes here.
func (x *importing) warnRegistry(cmd *cobra.Command) {
	own := x.cfg.HostedNames()
	isForeign := func(a bundle.Archive) bool { _, ok := a.(*bundle.Foreign); return ok }
	takesNone := func(name string) bool {
		u := x.cfg.Upstreams[name]
		return !x.cfg.Hosted(name) && (u == nil || !u.Push)
	}
	if x.registry.Address == "" && !x.cfg.Offline && len(own) > 0 && slices.ContainsFunc(x.archives, isForeign) &&
		slices.ContainsFunc(x.registries, takesNone) {
		cli.Warn(cmd, []string{"--registry " + own[0] + " imports all images into this server's hosted registry, whichever registry their names refer to"})
	}
}

// warnStandIn says which images change their names because the server's hosted registry stands in for theirs.
func (x *importing) warnStandIn(cmd *cobra.Command) {
	standIn := x.names.StandIn
	if standIn == "" {
		return
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(x.registries))) {
		if name != standIn && strings.HasPrefix(x.registry.About(cmd.Context(), x.cfg, name+"/any/image").Name, standIn+"/"+name+"/") {
			cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("%s is not an upstream of this server, so its images go to %s/%[1]s/…; "+
				"to take over a registry's directory, pass --name %[2]s", name, standIn))})
		}
	}
}

// checkAcceptsImports returns an error if the server only caches a registry of the archives. It then asks that registry what is present
// already, so at an air-gapped site the import fails with a network error that does not say what to do.
func (x *importing) checkAcceptsImports(ctx context.Context) error {
	if len(x.servers) == 0 {
		return nil
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(x.registries))) {
		if x.registry.About(ctx, x.cfg, name+"/any/image").CacheOnly {
			return fmt.Errorf("the server only caches %s: at an air-gapped site, turn on offline mode (offline: true in its configuration); "+
				"elsewhere, set upstreams.%[1]s.push: true", name)
		}
	}
	return nil
}
