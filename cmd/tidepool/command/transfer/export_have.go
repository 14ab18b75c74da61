package transfer

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/remote"
)

// siteHas is what the files of --have and --since say about a site.
type siteHas struct {
	blobs      bundle.Holdings // nil: no file is named
	deliveries []delivery
	useDeltas  bool // all files say that the site can
	unpacked   bool // there are receipts, and all say that it reads the deltas of zstd and uncompressed layers too
}

// delivery is what a site got at one time.
type delivery struct {
	at     time.Time
	images []string // each with its digest
}

// images returns the images that the site has, those that it got last first.
func (s siteHas) images() (all []bundle.Wanted) {
	slices.SortStableFunc(s.deliveries, func(a, b delivery) int { return b.at.Compare(a.at) })
	for _, d := range s.deliveries {
		for _, name := range d.images {
			if w, err := bundle.ParseWanted(name); err == nil {
				all = append(all, w)
			}
		}
	}
	return all
}

// wantsDeltas reports whether the source is asked for deltas.
func (x *exporting) wantsDeltas(cmd *cobra.Command, has siteHas) bool {
	if !cmd.Flags().Changed("deltas") {
		return has.useDeltas && x.registry.Address != remote.FromUpstreams
	}
	if x.deltas && len(has.deliveries) == 0 {
		cli.Warn(cmd, []string{"--deltas: an inventory lists no images to compare with, so layers are exported in full: add a receipt, or --since FILE"})
	}
	return x.deltas
}

// holdings returns what a site has, by its inventories and receipts and by files that it got. The number of the list that is exported
// becomes higher than those of this list that they name.
func (x *exporting) holdings(cmd *cobra.Command) (has siteHas, err error) {
	trusted, err := x.keys()
	if err != nil || len(x.have)+len(x.since) == 0 {
		return has, err
	}
	has.useDeltas, has.unpacked = len(x.since) == 0, len(x.have) > 0
	var all []*bundle.Inventory
	var sites []ed25519.PublicKey
	for _, name := range x.have {
		r, err := x.readHave(name, trusted)
		if err != nil {
			return has, fmt.Errorf("--have: %s: %w", name, err)
		}
		x.distrustOutdated(cmd, name, r)
		all, has.useDeltas = append(all, &r.Have), has.useDeltas && r.Deltas
		has.unpacked = has.unpacked && r.UnpackedDeltas
		if r.Signer != nil {
			sites, has.deliveries = append(sites, r.Signer), append(has.deliveries, delivery{r.Received, r.There})
		}
	}
	isUnnamed := func(v *bundle.Inventory) bool { return len(v.Servers) == 0 }
	if slices.ContainsFunc(all, isUnnamed) && slices.ContainsFunc(sites, func(k ed25519.PublicKey) bool { return !k.Equal(sites[0]) }) {
		return has, errors.New("--have: the receipts come from several sites, and not all of them identify their server: export one bundle per site")
	}
	v := bundle.Common(all)
	lists, err := x.readSince()
	for _, l := range lists {
		v.AddBundle(l)
		d := delivery{at: l.Created}
		for _, i := range l.Images {
			d.images = append(d.images, i.NameAndDigest())
		}
		has.deliveries = append(has.deliveries, d)
	}
	has.blobs = v
	return has, err
}

// readHave reads a receipt, or an inventory as a receipt that has only its blobs.
func (x *exporting) readHave(file string, trusted []ed25519.PublicKey) (*airgap.Receipt, error) {
	text, err := textfile.ReadFile(file, bundle.MaxInventory)
	switch {
	case err != nil:
		return nil, err
	case airgap.IsReceipt(text):
		r, err := airgap.ReadReceipt(text, trusted)
		if err != nil {
			return nil, err
		}
		return r, x.checkReceipt(r, len(trusted) > 0)
	case len(trusted) > 0:
		return nil, errors.New("it is not signed: --verify-key accepts only receipts from tidepool import")
	}
	r := &airgap.Receipt{}
	return r, r.Have.Read(bytes.NewReader(text))
}

// checkReceipt returns an error if a receipt may be of another site than that of the list.
func (x *exporting) checkReceipt(r *airgap.Receipt, isTrusted bool) error {
	isOurs := false
	for _, l := range r.Lists {
		if l.Name == x.out.List {
			isOurs, x.out.After = true, max(x.out.After, l.Number)
		}
	}
	if x.out.List == "" || len(r.Lists) == 0 || isOurs || isTrusted {
		return nil
	}
	return fmt.Errorf("this receipt is for the list %q, not for %q: if it comes from the right site, add --verify-key with that site's public key",
		r.Lists[0].Name, x.out.List)
}

// readSince returns the lists of the files of --since. Of several with the same list only the newest counts: the site may
// have deleted what only earlier ones had.
func (x *exporting) readSince() ([]*bundle.List, error) {
	var lists []*bundle.List
	for _, name := range x.since {
		b, err := bundle.Open(name, nil)
		if err == nil {
			err = b.Close()
		}
		if err != nil {
			return nil, fmt.Errorf("--since: %w", err)
		}
		lists = append(lists, b.List)
		if b.Site != nil && b.Site.Name == x.out.List {
			x.out.After = max(x.out.After, b.Site.Number)
		}
	}
	return slices.DeleteFunc(slices.Clone(lists), func(l *bundle.List) bool { return slices.ContainsFunc(lists, l.IsOlder) }), nil
}
