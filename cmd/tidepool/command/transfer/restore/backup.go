package restore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/backup"
)

// Backup is a bundle with its catalog.
type Backup struct {
	*bundle.Bundle
	Catalog backup.Catalog
}

// Open returns nil if an archive does not say that it is a backup.
func Open(a bundle.Archive) (*Backup, error) {
	b, ok := a.(*bundle.Bundle)
	if !ok || !bytes.HasPrefix(b.Backup, []byte("{")) {
		return nil, nil
	}
	found := &Backup{Bundle: b}
	if err := json.Unmarshal(b.Backup, &found.Catalog); err != nil {
		return nil, fmt.Errorf("the catalog of the backup cannot be read: %w", err)
	}
	return found, nil
}

// MayBeEarlierBackup reports whether an archive has the form in which earlier versions wrote backups, which they did not mark: whole
// images, sorted by name, and no list.
func MayBeEarlierBackup(a bundle.Archive) bool {
	b, ok := a.(*bundle.Bundle)
	if !ok || b.Backup != nil {
		return false
	}
	isForSite := b.Site != nil || b.Completes != 0 || len(b.Deltas) > 0
	isPartial := func(i bundle.Image) bool {
		return len(i.Platforms) > 0 || slices.ContainsFunc(i.Blobs, func(o bundle.Object) bool { return b.Object(o.Digest) == nil })
	}
	return !isForSite && !slices.ContainsFunc(b.Images, isPartial) && slices.IsSortedFunc(b.Images, func(i, k bundle.Image) int {
		x := nameOf(i)
		y := nameOf(k)
		return cmp.Or(cmp.Compare(x.Registry, y.Registry), cmp.Compare(x.Repo, y.Repo), cmp.Compare(x.Tag, y.Tag))
	})
}

func nameOf(i bundle.Image) content.Ref {
	name, _ := i.Ref() // opening the bundle has checked it
	return name
}

// Decide restores the lists, recalls and admissions. It returns the pins and rollbacks that the server lacks, and who did not respond.
func (b *Backup) Decide(ctx context.Context, to *Admin) (wanted []feature.Pin, silent []string, err error) {
	doc, err := to.restore(ctx, backup.Order{Decisions: b.Catalog.Decisions})
	slices.Sort(doc.Wanted)
	for _, p := range b.Catalog.Decisions.Pins {
		if _, isWanted := slices.BinarySearch(doc.Wanted, p.Of); isWanted {
			wanted = append(wanted, p)
		}
	}
	return wanted, doc.Silent, err
}

// Pin restores a pin or a rollback. If the backup lacks its content, the server fetches that.
func (b *Backup) Pin(ctx context.Context, to *Admin, record feature.Pin) bundle.Result {
	p := feature.PinOf(record)
	r := bundle.Result{Name: p.Ref.String(), Digest: p.Manifest()}
	o := backup.Order{Image: r.Name, Pin: &record}
	o.WithContent = !slices.ContainsFunc(p.Parts, func(x cache.Part) bool { return b.Object(x.Digest) == nil })
	var parts []io.Reader
	if o.WithContent {
		for _, x := range p.Parts {
			parts = append(parts, b.Object(x.Digest))
		}
	}
	if _, r.Err = to.restore(ctx, o, parts...); r.Err == nil {
		r.Sent = p.Bytes()
	}
	return r
}
