package bundle

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// Inventory is what a receiver has: blobs, each with the repositories that have it. It is a text file of names, each followed by
// digests. An old one makes a bundle larger than it need be, and never incomplete.
type Inventory struct {
	Servers []string // the IDs of the receiver, one for each member of its cluster; none: it is not known

	blobs map[content.Digest][]string
	later map[placedBlob]bool // all but the first repository of each blob, since a base layer may be in very many
}

type placedBlob struct {
	digest     content.Digest
	repository string
}

func (v *Inventory) hasIn(d content.Digest, repository string) bool {
	all := v.blobs[d]
	return len(all) > 0 && (all[0] == repository || v.later[placedBlob{d, repository}])
}

var _ Holdings = (*Inventory)(nil)

// Has implements Holdings.
func (v *Inventory) Has(d content.Digest) (repository string, ok bool) {
	all := v.blobs[d]
	if len(all) == 0 {
		return "", false
	}
	return all[len(all)-1], true
}

// Add adds a blob that a repository has.
func (v *Inventory) Add(d content.Digest, repository string) {
	if v.blobs == nil {
		v.blobs, v.later = map[content.Digest][]string{}, map[placedBlob]bool{}
	}
	if v.hasIn(d, repository) {
		return
	}
	if v.blobs[d] = append(v.blobs[d], repository); len(v.blobs[d]) > 1 {
		v.later[placedBlob{d, repository}] = true
	}
}

// Merge adds everything that another inventory of the same receiver has.
func (v *Inventory) Merge(other *Inventory) {
	v.Servers = append(v.Servers, other.Servers...)
	for d, repositories := range other.blobs {
		for _, repository := range repositories {
			v.Add(d, repository)
		}
	}
}

// Common returns what all receivers of some inventories have, each in the same repository. A receiver has what any of its inventories lists.
// Those that name no receiver are taken for those of one receiver: of the named one, if there is only one.
func Common(inventories []*Inventory) *Inventory {
	var receivers []*Inventory
	var unnamed *Inventory
	for _, v := range inventories {
		one := &Inventory{}
		if len(v.Servers) == 0 {
			unnamed = cmp.Or(unnamed, one)
			unnamed.Merge(v)
			continue
		}
		receivers = slices.DeleteFunc(receivers, func(other *Inventory) bool {
			isSame := slices.ContainsFunc(v.Servers, func(id string) bool { return slices.Contains(other.Servers, id) })
			if isSame {
				one.Merge(other)
			}
			return isSame
		})
		one.Merge(v)
		receivers = append(receivers, one)
	}
	switch {
	case len(receivers) == 0:
		return cmp.Or(unnamed, &Inventory{})
	case unnamed != nil && len(receivers) == 1:
		receivers[0].Merge(unnamed)
	case unnamed != nil:
		receivers = append(receivers, unnamed)
	}
	for _, other := range receivers[1:] {
		receivers[0].keepCommon(other)
	}
	return receivers[0]
}

// keepCommon takes out what another receiver does not have.
func (v *Inventory) keepCommon(other *Inventory) {
	all := v.blobs
	v.blobs = nil
	for d, repositories := range all {
		for _, repository := range repositories {
			if other.hasIn(d, repository) {
				v.Add(d, repository)
			}
		}
	}
}

// AddBundle adds everything that a receiver of a bundle has.
func (v *Inventory) AddBundle(l *List) {
	for _, i := range l.Images {
		ref, err := i.Ref()
		if err != nil {
			continue // there is none in a list that was checked
		}
		for _, o := range i.Blobs {
			v.Add(o.Digest, ref.Registry+"/"+ref.Repo)
		}
	}
}

// Write writes the file.
func (v *Inventory) Write(w io.Writer, now time.Time) error {
	by := map[string][]content.Digest{}
	for d, repositories := range v.blobs {
		for _, repository := range repositories {
			by[repository] = append(by[repository], d)
		}
	}
	out := bufio.NewWriter(w)
	fmt.Fprintf(out, "# What a site has at %s, for tidepool export --have\n", now.UTC().Format(time.RFC3339))
	for _, id := range slices.Compact(slices.Sorted(slices.Values(v.Servers))) {
		fmt.Fprintln(out, "# server:", id)
	}
	writeSections(out, by)
	return out.Flush()
}

func writeSections(out io.Writer, by map[string][]content.Digest) {
	for _, name := range slices.Sorted(maps.Keys(by)) {
		fmt.Fprintln(out, name)
		lines := make([]string, 0, len(by[name]))
		for _, d := range by[name] {
			lines = append(lines, d.String()+"\n")
		}
		slices.Sort(lines)
		_, _ = io.WriteString(out, strings.Join(lines, "")) // Flush has the error
	}
}

// serverLine matches the comment with an ID, also after a spreadsheet has saved it.
var serverLine = regexp.MustCompile(`(?m)^[^#\w\n]*#\pZ*server:\pZ*([\w.-]+)`)

// Read adds the blobs and the IDs of a file.
func (v *Inventory) Read(r io.Reader) error {
	text, err := readText(r)
	if err != nil {
		return err
	}
	for _, m := range serverLine.FindAllSubmatch(text, -1) {
		v.Servers = append(v.Servers, string(m[1]))
	}
	return readSections(text, func(repository string) error {
		if _, err := parseName(repository + ":any"); err != nil {
			return fmt.Errorf("%.80q is neither a repository nor a digest", repository)
		}
		return nil
	}, func(repository string, d content.Digest) { v.Add(d, repository) })
}

// MaxInventory is the size of the largest inventory, receipt or other file of names and digests, in bytes.
const MaxInventory = 256 << 20

// readText reads a file of names and digests, however it was saved.
func readText(r io.Reader) ([]byte, error) {
	text, err := textfile.ReadAll(r, MaxInventory)
	if err != nil {
		return nil, err
	}
	return textfile.Decode(text)
}

// readSections reads a text of names, each followed by digests.
func readSections(text []byte, name func(string) error, add func(name string, d content.Digest)) error {
	current := ""
	n := 0
	for line := range strings.Lines(string(text)) {
		n++
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune(`"',;`, r) }) // spreadsheets add some
		if line == "" {
			continue
		}
		if d, err := content.ParseDigest(line); err == nil {
			if current == "" {
				return fmt.Errorf("line %d: there is no name before the first digest", n)
			}
			add(current, d)
			continue
		}
		if err := name(line); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
		current = line
	}
	return nil
}
