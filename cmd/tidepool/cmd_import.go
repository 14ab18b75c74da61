package main

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/system"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/site"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// importing is a run of tidepool import.
type importing struct {
	registry  *registryFlags
	keys      func() ([]ed25519.PublicKey, error)
	keepGoing bool
	want      string
	names     bundle.Names
	dryRun    bool
	remove    bool // images that are on no list any more
	yes       bool
	receipt   receiptFlags
	asJSON    *bool

	// What open has made.
	cfg        config.Loaded
	archives   []bundle.Archive
	registries []string // that the images of the archives are named after
	lists      *site.Import
	to         *upstream.Registries // has the images of the archives, and those of earlier lists
}

func importCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE|DIRECTORY…",
		Short: "Push the images of a file into a registry",
		Long: `Push the images of files of tidepool export into a registry: this machine's tidepool, or another one. Each image is there
under its full name, as docker.io/library/alpine:3. A tag moves when its new image is complete.

If the file has a list (tidepool export --list), the images that earlier lists of the same signer have brought and that are on no list
any more are shown, and deleted with --remove. What was pushed here stays, and an older list deletes nothing.

What was recalled where a signed file was written is recalled here too, by the admin listener.

It also reads the files of other tools: docker save, podman save, skopeo (oci:, oci-archive:, dir: and sync), ctr images export,
oras backup, crane pull, hauler store save, imgpkg copy --to-tar, oc-mirror, and the storage of a registry. Compressed ones are
unpacked into $TMPDIR. Images of localhost get the name of the default registry if it is tidepool's own; --registry names another.

If the command is interrupted, run it again: it does not send again what the registry has.

With --verify-key the whole file is checked before anything changes. Without it, damaged content is reported and the rest
is imported.

Layers that a file has as deltas are put together first, in $TMPDIR, from the old layers in the registry.

Files that leave out what the site has may come in any order. What is missing for an image is written to --want.

The exit code is 3 if some images could not be imported, and 1 if none could.`,
		Example: "  tidepool import /media/usb/site.tar --verify-key site.pub\n" +
			"  tidepool import /media/usb/site.tar --remove --receipt /media/usb/receipt.txt --sign-key site.key\n" +
			"  tidepool import site.tar --to https://harbor.corp/v2/mirror\n" +
			"  docker save -o app.tar app:1 && tidepool import app.tar",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("say which file of tidepool export")
			}
			return nil
		},
	}
	x := &importing{asJSON: output(cmd), keys: verifyKeys(cmd)}
	x.registry = addRegistryFlags(cmd, "to", "`URL` of the registry to push to (default: this machine's tidepool)", "admin")
	x.registry.addAdminFlags(cmd)
	cmd.Flags().StringVar(&x.names.Base, "name", "", "`IMAGE` name for an archive of another tool that has none, or one image with another name")
	cmd.Flags().StringVar(&x.names.Registry, "registry", "",
		"`NAME` of the registry under which all images of other tools' archives are imported, in place of their own")
	cmd.Flags().BoolVar(&x.keepGoing, "keep-going", false, "with --verify-key, import what is right although a part is damaged")
	cmd.Flags().StringVar(&x.want, "want", "want.txt", "`FILE` to write what must still be brought, if anything; tidepool export --want reads it")
	cmd.Flags().BoolVar(&x.dryRun, "dry-run", false, "only show what would be imported and deleted")
	cmd.Flags().BoolVar(&x.remove, "remove", false, "delete the images that earlier lists have brought and that are on no list any more")
	cmd.Flags().BoolVar(&x.yes, "yes", false, "do not ask for confirmation")
	x.receipt.add(cmd.Flags())
	cmd.RunE = x.run
	return cmd
}

func (x *importing) run(cmd *cobra.Command, args []string) error {
	if err := x.check(cmd); err != nil {
		return usageError{err}
	}
	defer x.close()
	if err := x.open(cmd, args); err != nil {
		return err
	}
	recalls, unrecalled := x.applyRecalls(cmd) // first: they count even if no image can be imported
	for _, e := range recalls {
		e.say(cmd.ErrOrStderr(), x.dryRun)
	}
	im, need, err := x.prepare(cmd.Context())
	if err != nil {
		x.warnRegistry(cmd)
		return fmt.Errorf("%w; nothing was imported", err)
	}
	unstored := x.lists.Begin(cmd.Context(), im.From)
	if unstored != nil && x.remove {
		return fmt.Errorf("the list cannot be stored: %w; nothing was imported", unstored)
	}
	r, want := x.push(cmd, im, need)
	if cmd.Context().Err() != nil {
		return errors.New("interrupted: run the command again, it goes on from there")
	}
	if err := x.writeWant(cmd, want); err != nil {
		return err
	}
	if r.Failed > 0 {
		x.registry.warnCertificate(cmd, x.cfg)
		x.warnRegistry(cmd)
	}
	r.Lists, r.Recalls = listsOf(x.archives, x.lists), recalls
	if unstored != nil {
		warn(cmd, []string{printable(fmt.Sprintf("the list cannot be stored, so later ones will not delete what this one has brought: %v", unstored))})
	} else {
		err = x.follow(cmd, r)
	}
	if x.receipt.file != "" && !x.dryRun {
		err = errors.Join(err, x.receipt.write(cmd.Context(), r, x.lists, x.to, x.registry.about(cmd.Context(), x.cfg, "").IDs))
	}
	return cmp.Or(errors.Join(err, r.end(cmd, *x.asJSON)), unrecalled)
}

// check reads the flags.
func (x *importing) check(cmd *cobra.Command) error {
	if x.remove && !x.yes && !x.dryRun && !canAnswer(cmd.InOrStdin()) {
		return errors.New("this is not a terminal: pass --yes to confirm --remove, or --dry-run to see what would go")
	}
	return x.receipt.check()
}

// push imports all images and shows the progress. In a dry run it only says what would be imported.
func (x *importing) push(cmd *cobra.Command, im *bundle.Importer, need int64) (*imported, *bundle.Want) {
	r, want := newImported(), &bundle.Want{}
	r.DryRun = x.dryRun
	bars := newBars(cmd.ErrOrStderr())
	bar := bars.add("import", need)
	im.Moved = bar.IncrBy
	run := im.Run
	if x.dryRun {
		run = im.Preview
	}
	run(cmd.Context(), func(i bundle.Result) {
		r.add(i)
		want.Add(i)
		bars.say("%s", printable(r.line(len(r.Results)-1)))
	})
	remove(bar)
	bars.all.Wait()
	return r, want
}

// writeWant writes what the site lacks, if anything.
func (x *importing) writeWant(cmd *cobra.Command, w *bundle.Want) error {
	if len(w.Images) == 0 || x.dryRun {
		return nil
	}
	var text bytes.Buffer
	if err := w.Write(&text); err != nil {
		return err
	}
	if err := system.ReplaceFile(x.want, text.Bytes(), 0o644, nil); err != nil {
		return fmt.Errorf("--want: %w", err)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s lists what %s still lack: carry it back, and export with --want %[1]s\n", x.want,
		counting(len(w.Images), "image"))
	return nil
}
