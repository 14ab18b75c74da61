package site

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/warm"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/bundle"
)

// Import is an import of files that may have lists.
type Import struct {
	At     Registry // has the images of the files, and those of Registries
	DryRun bool     // nothing is written

	files   []*bundle.Bundle // that are signed
	records map[string]*Record
	there   map[string]content.Digest // what the site had, by the images' complete names
	added   map[string]bool           // names that this import has written to a record as brought
}

// Read returns the import of archives, with what the site knows of lists.
func Read(ctx context.Context, from content.Source, archives []bundle.Archive) (x *Import, err error) {
	x = &Import{}
	for _, a := range archives {
		if b, ok := a.(*bundle.Bundle); ok && b.Signer != "" {
			x.files = append(x.files, b)
		}
	}
	if len(x.files) > 0 { // nobody else has lists
		x.records, err = readRecords(ctx, from)
	}
	if err != nil && !slices.ContainsFunc(x.files, func(b *bundle.Bundle) bool { return b.Site != nil }) {
		return &Import{}, nil // the files need no lists, and some registries answer such questions with an error
	}
	return x, err
}

// Registries returns the names of the registries of all images that lists have brought.
func (x *Import) Registries() (names []string) {
	for _, r := range x.records {
		for image := range r.Brought {
			name, _, _ := strings.Cut(image, "/")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Prepare finds out what the site has of the images. It returns the archives with the images to import: of a file with an older list,
// those that the newer one does not replace.
func (x *Import) Prepare(ctx context.Context, archives []bundle.Archive) (_ []bundle.Archive, err error) {
	var names []string
	for _, b := range x.files {
		if b.Site == nil && x.records[b.Signer] == nil {
			continue // no list of this signer ever came
		}
		for _, i := range b.Images {
			names = append(names, i.Name)
		}
	}
	if x.there, err = digests(ctx, x.At, names); err != nil {
		return nil, err
	}
	chosen := slices.Clone(archives)
	for n, a := range chosen {
		if b, ok := a.(*bundle.Bundle); ok && x.Newest(b) > numberOf(b) {
			chosen[n] = some{b, slices.DeleteFunc(slices.Clone(b.Images), func(i bundle.Image) bool { return x.replaced(b, i) })}
		}
	}
	return chosen, nil
}

// some is an archive of which only some images are imported. The others may need its blobs and deltas.
type some struct {
	*bundle.Bundle
	images []bundle.Image
}

// Held implements bundle.Archive.
func (s some) Held() []bundle.Image { return s.images }

func numberOf(b *bundle.Bundle) int64 {
	if b.Site == nil {
		return 0
	}
	return b.Site.Number
}

// Newest returns the number of the newest list that the site has, or gets now, of the name and the signer of that of b; 0: b has no
// list, or is not signed.
func (x *Import) Newest(b *bundle.Bundle) (number int64) {
	if b.Site == nil || b.Signer == "" {
		return 0
	}
	if r := x.records[b.Signer]; r != nil {
		number = r.Lists[b.Site.Name].Number
	}
	return max(number, numberOf(x.newestFile(b)))
}

// newestFile returns the file of this import with the newest list of the name and the signer of that of b.
func (x *Import) newestFile(b *bundle.Bundle) *bundle.Bundle {
	for _, other := range x.files {
		if b.IsOlder(other.List) {
			b = other
		}
	}
	return b
}

// replaced reports whether an image of an older list is not wanted any more.
func (x *Import) replaced(b *bundle.Bundle, i bundle.Image) bool {
	newest, isHere := List{}, x.newestFile(b)
	if r := x.records[b.Signer]; r != nil {
		newest = r.Lists[b.Site.Name]
	}
	if isHere.Site.Number >= newest.Number {
		newest = listOf(isHere)
	}
	d, named := newest.Images[i.Name]
	switch {
	case named && (d.IsZero() || d == i.Digest):
		return false
	case isHere != b, named && !slices.Contains(newest.Lacks, i.Name):
		return true
	}
	return len(newest.Lacks) == 0 // else it may have layers that those need
}

func listOf(b *bundle.Bundle) List {
	l := List{Number: b.Site.Number, Images: map[string]content.Digest{}, Lacks: []string{}}
	for _, i := range b.Images {
		l.Images[i.Name] = i.Digest
	}
	for _, name := range b.Site.Absent {
		if item, err := warm.Parse(name); err == nil && !item.One() {
			l.Ranges = append(l.Ranges, name)
		} else {
			l.Images[name] = content.Digest{}
		}
	}
	return l
}

// Begin records what the import will bring. So a crash loses nothing, and what was pushed at the site is never taken for it.
func (x *Import) Begin(ctx context.Context, archives []bundle.Archive) error {
	x.added = map[string]bool{}
	for _, b := range x.files {
		if b.Site == nil && x.records[b.Signer] == nil {
			continue
		}
		var coming []bundle.Image
		for _, a := range archives {
			s, isSome := a.(some)
			if a == bundle.Archive(b) || isSome && s.Bundle == b {
				coming = slices.DeleteFunc(slices.Clone(a.Held()), func(i bundle.Image) bool { return x.there[i.Name] == i.Digest })
			}
		}
		if err := x.change(ctx, b.Signer, func(r *Record) { x.begin(r, b, coming) }); err != nil {
			return err
		}
	}
	return nil
}

func (x *Import) begin(r *Record, b *bundle.Bundle, coming []bundle.Image) {
	if b.Site != nil && b.Site.Number >= r.Lists[b.Site.Name].Number {
		l := listOf(b)
		for _, i := range coming {
			l.Lacks = append(l.Lacks, i.Name)
		}
		r.Lists[b.Site.Name] = l
	}
	for _, i := range coming {
		if b.Site != nil || r.names(i.Name) {
			x.added[i.Name] = x.added[i.Name] || r.Brought[i.Name] != i.Digest
			r.Brought[i.Name] = i.Digest
		}
	}
}

// change changes the record of a signer, and writes it unless this is a dry run.
func (x *Import) change(ctx context.Context, signer string, do func(*Record)) error {
	if x.DryRun {
		if x.records[signer] == nil {
			x.records[signer] = newRecord(signer)
		}
		do(x.records[signer])
		return nil
	}
	r, err := change(ctx, x.At, signer, do)
	if err == nil {
		x.records[signer] = r
	}
	return err
}

// End records which images the import has brought.
func (x *Import) End(ctx context.Context, results []bundle.Result) error {
	for _, signer := range x.signers() {
		if x.records[signer] == nil {
			continue
		}
		if err := x.change(ctx, signer, func(r *Record) { x.end(r, results) }); err != nil {
			return err
		}
	}
	return nil
}

func (x *Import) end(r *Record, results []bundle.Result) {
	for _, i := range results {
		if i.Err != nil {
			if x.added[i.Name] && r.Brought[i.Name] == i.Digest {
				delete(r.Brought, i.Name)
			}
			if !i.Recalled { // the list waits for all others
				continue
			}
		}
		for name, l := range r.Lists {
			if l.Images[i.Name] == i.Digest {
				l.Lacks = slices.DeleteFunc(l.Lacks, func(lacks string) bool { return lacks == i.Name })
				r.Lists[name] = l
			}
		}
	}
}

func (x *Import) signers() (all []string) {
	for _, b := range x.files {
		all = append(all, b.Signer)
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// digests returns what a registry has under complete names. Of what it does not have, or refuses, the digest is zero.
func digests(ctx context.Context, at content.Source, names []string) (map[string]content.Digest, error) {
	refs := make([]content.Ref, len(names))
	for n, name := range names {
		var err error
		if refs[n], err = (bundle.Image{Name: name}).Ref(); err != nil {
			return nil, err
		}
	}
	found, err := Digests(ctx, at, refs, content.IsAbsent)
	all := map[string]content.Digest{}
	for n, name := range names {
		all[name] = found[refs[n]]
	}
	return all, err
}

// Listed returns the images that the site has by the newest lists of the names and signers of the files.
func (x *Import) Listed() (all []bundle.Image) {
	for _, b := range x.files {
		if b.Site == nil || x.records[b.Signer] == nil {
			continue
		}
		l := x.records[b.Signer].Lists[b.Site.Name]
		for _, name := range slices.Sorted(maps.Keys(l.Images)) {
			if d := l.Images[name]; !d.IsZero() && !slices.Contains(l.Lacks, name) {
				all = append(all, bundle.Image{Name: name, Digest: d})
			}
		}
	}
	return all
}

// Gone is an image that an earlier list has brought and that is on no list any more.
type Gone struct {
	Ref    content.Ref
	Digest content.Digest
	name   string
	signer string
}

// Gone returns what the newest lists among the files do not name any more, if the site has it still as their signer's files have
// brought it. What another signer's list names stays.
func (x *Import) Gone(ctx context.Context) (all []Gone, err error) {
	if err := x.refresh(ctx); err != nil {
		return nil, err
	}
	for _, signer := range x.signers() {
		isNewest := func(b *bundle.Bundle) bool {
			return b.Signer == signer && b.Site != nil && x.Newest(b) == b.Site.Number
		}
		r := x.records[signer]
		if r == nil || !slices.ContainsFunc(x.files, isNewest) {
			continue
		}
		var names []string
		for _, name := range slices.Sorted(maps.Keys(r.Brought)) {
			if !x.named(name) {
				names = append(names, name)
			}
		}
		now, err := digests(ctx, x.At, names)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			ref, err := bundle.Image{Name: name}.Ref()
			if d := r.Brought[name]; err == nil && now[name] == d {
				all = append(all, Gone{ref, d, name, signer})
			}
		}
	}
	return all, nil
}

// refresh reads the records again. Other imports may have brought lists since this one began.
func (x *Import) refresh(ctx context.Context) error {
	if len(x.files) == 0 {
		return nil
	}
	now, err := readRecords(ctx, x.At)
	for signer, r := range now {
		if !x.DryRun || !slices.Contains(x.signers(), signer) { // else the record here has what the files would change
			x.records[signer] = r
		}
	}
	return err
}

func (x *Import) named(image string) bool {
	for _, r := range x.records {
		if r.names(image) {
			return true
		}
	}
	return false
}

// Names reports whether a list names an image of a repository by its digest.
func (x *Import) Names(image content.Ref) bool { return x.named(image.String()) }

// Forget records that images are not at the site any more.
func (x *Import) Forget(ctx context.Context, images []Gone) error {
	for _, signer := range x.signers() {
		if err := x.change(ctx, signer, func(r *Record) {
			for _, i := range images {
				if i.signer == signer && r.Brought[i.name] == i.Digest {
					delete(r.Brought, i.name)
				}
			}
		}); err != nil {
			return err
		}
	}
	return nil
}
