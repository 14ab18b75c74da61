package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/site"
)

// readLists reads which lists the registry got before.
func (x *importing) readLists(ctx context.Context) (*site.Import, error) {
	from, err := x.registry.open(x.cfg, []string{content.ListsRegistry}, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = from.Close() }()
	return site.Read(ctx, from, x.archives)
}

// listEvent is the list of a file that was imported.
type listEvent struct {
	site.ListNumber
	Newest int64 `json:"newest"` // the highest number of this list that the site has
}

// listsOf returns the lists of files.
func listsOf(archives []bundle.Archive, lists *site.Import) []listEvent {
	all := []listEvent{}
	for _, a := range archives {
		b, ok := a.(*bundle.Bundle)
		if !ok || b.Site == nil {
			continue
		}
		l := listEvent{site.ListNumber{Name: b.Site.Name, Number: b.Site.Number}, lists.Newest(b)}
		if k := b.PublicKey(); k != nil {
			l.Signer = bundle.Fingerprint(k)
		}
		all = append(all, l)
	}
	return all
}

func (l listEvent) say(out io.Writer) {
	note := ""
	switch {
	case l.Signer == "":
		note = ": it is not signed, so nothing is deleted"
	case l.Newest > l.Number:
		note = fmt.Sprintf(": the site has a newer one, %d, so nothing is deleted", l.Newest)
	}
	fmt.Fprintf(out, "list %s, number %d%s\n", printable(l.Name), l.Number, note)
}

// follow records what was imported, and deletes or shows what is on no list any more.
func (x *importing) follow(cmd *cobra.Command, r *imported) error {
	pins := x.registry.pins(cmd.Context(), x.cfg)
	if err := x.lists.End(cmd.Context(), r.done); err != nil {
		return err
	}
	isMissing := func(i bundle.Result) bool { return i.Err != nil && !i.Recalled }
	if slices.ContainsFunc(r.done, isMissing) { // the old images may have layers that these need, or do their work meanwhile
		if x.remove {
			return errors.New("nothing was deleted: that is done when all images of the list are there")
		}
		return nil
	}
	gone, err := x.lists.Gone(cmd.Context())
	if err != nil || len(gone) == 0 {
		return err
	}
	r.Unlisted = unlistedOf(cmd.Context(), x.to, x.lists, gone)
	r.Unlisted.markPinned(pins)
	if r.Unlisted.DryRun = x.dryRun || !x.remove; r.Unlisted.DryRun {
		if err := r.Unlisted.failure(cmd.ErrOrStderr()); err != nil {
			warn(cmd, []string{err.Error()})
		}
		return nil
	}
	if !x.yes {
		if err := r.Unlisted.show(cmd.ErrOrStderr()); err != nil {
			return err
		}
		if sure, err := agrees(cmd, "Delete this?"); err != nil || !sure {
			r.Unlisted.DryRun = true
			return err
		}
		if gone, err = x.lists.Gone(cmd.Context()); err != nil { // an image may have got another tag meanwhile, or be on a new list
			return err
		}
		r.Unlisted = unlistedOf(cmd.Context(), x.to, x.lists, gone)
		r.Unlisted.markPinned(pins)
	}
	r.Unlisted.carryOut(cmd.Context(), x.to)
	deleted := slices.DeleteFunc(gone, func(g site.Gone) bool {
		return !slices.ContainsFunc(r.Unlisted.Images, func(d deletion) bool { return d.Error == "" && d.ref == g.Ref.At(g.Digest) })
	})
	return errors.Join(x.lists.Forget(cmd.Context(), deleted), r.Unlisted.failure(cmd.ErrOrStderr()))
}

// unlistedOf returns what has to be deleted of images that are on no list any more. An image stays if it has another tag, or if a list
// names it by its digest.
func unlistedOf(ctx context.Context, from content.Source, lists *site.Import, gone []site.Gone) *deletions {
	var refs []content.Ref
	for _, g := range gone {
		refs = append(refs, g.Ref)
	}
	plan := deletionsOf(ctx, from, refs)
	for i := range plan.Images {
		x := &plan.Images[i]
		if x.Error != "" || x.Recalled {
			continue
		}
		isOurs := func(tag string) bool { return slices.Contains(refs, x.ref.Tagged(tag)) }
		for _, tag := range x.Tags {
			if !isOurs(tag) {
				x.Kept = append(x.Kept, tag)
			}
		}
		x.Tags = slices.DeleteFunc(x.Tags, func(tag string) bool { return !isOurs(tag) })
		if lists.Names(x.ref) {
			x.Kept = append(x.Kept, x.Digest)
		}
	}
	plan.Images = slices.DeleteFunc(plan.Images, func(x deletion) bool { return x.Error == "" && len(x.Tags) == 0 && len(x.Kept) > 0 })
	plan.Schema = server.Schema
	return plan
}
