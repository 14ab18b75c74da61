package main

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/site"
)

// holdings returns what a site has, by its inventories and receipts and by files that it got; nil if none are named. The number of the
// list that is exported becomes higher than those of this list that they name.
func (x *exporting) holdings() (bundle.Holdings, error) {
	trusted, err := x.keys()
	if err != nil || len(x.have)+len(x.since) == 0 {
		return nil, err
	}
	var all []*bundle.Inventory
	var sites []ed25519.PublicKey
	for _, name := range x.have {
		v, signer, err := x.readHave(name, trusted)
		if err != nil {
			return nil, fmt.Errorf("--have: %s: %w", name, err)
		}
		all = append(all, v)
		if signer != nil {
			sites = append(sites, signer)
		}
	}
	isUnnamed := func(v *bundle.Inventory) bool { return len(v.Servers) == 0 }
	if slices.ContainsFunc(all, isUnnamed) && slices.ContainsFunc(sites, func(k ed25519.PublicKey) bool { return !k.Equal(sites[0]) }) {
		return nil, errors.New("--have: the receipts are of several sites, and not all name their server: export a file for each site")
	}
	v := bundle.Common(all)
	return v, x.addEarlier(v)
}

// readHave reads an inventory or a receipt. Only a receipt has a signer.
func (x *exporting) readHave(file string, trusted []ed25519.PublicKey) (v *bundle.Inventory, signer ed25519.PublicKey, err error) {
	text, err := os.ReadFile(file)
	switch {
	case err != nil:
		return nil, nil, err
	case site.IsReceipt(text):
		r, err := site.ReadReceipt(text, trusted)
		if err != nil {
			return nil, nil, err
		}
		return &r.Have, r.Signer, x.checkReceipt(r, len(trusted) > 0)
	case len(trusted) > 0:
		return nil, nil, errors.New("it is not signed: --verify-key takes only receipts of tidepool import")
	}
	v = &bundle.Inventory{}
	return v, nil, v.Read(bytes.NewReader(text))
}

// checkReceipt returns an error if a receipt may be of another site than that of the list.
func (x *exporting) checkReceipt(r *site.Receipt, isTrusted bool) error {
	isOurs := false
	for _, l := range r.Lists {
		if l.Name == x.out.List {
			isOurs, x.out.After = true, max(x.out.After, l.Number)
		}
	}
	if x.out.List == "" || len(r.Lists) == 0 || isOurs || isTrusted {
		return nil
	}
	return fmt.Errorf("this receipt is for the list %q, not for %q: if it is of the right site, add --verify-key with that site's public key",
		r.Lists[0].Name, x.out.List)
}

// addEarlier adds what a site has that got the files of --since. Of several with the same list only the newest counts: the site may
// have deleted what only earlier ones had.
func (x *exporting) addEarlier(v *bundle.Inventory) error {
	var lists []*bundle.List
	for _, name := range x.since {
		b, err := bundle.Open(name, nil)
		if err == nil {
			err = b.Close()
		}
		if err != nil {
			return fmt.Errorf("--since: %w", err)
		}
		lists = append(lists, b.List)
		if b.Site != nil && b.Site.Name == x.out.List {
			x.out.After = max(x.out.After, b.Site.Number)
		}
	}
	for _, l := range lists {
		if !slices.ContainsFunc(lists, l.IsOlder) {
			v.AddBundle(l)
		}
	}
	return nil
}
