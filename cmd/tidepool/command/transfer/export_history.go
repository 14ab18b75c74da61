package transfer

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
)

// If a receipt does not come back, the one before it lists layers that the site may have deleted since: those that the bundle in between
// did not need. So the exporting host remembers the blobs of the lists that it has written, as one inventory for each number.

// rememberedLists is how many bundles of one list are remembered.
const rememberedLists = 24

// historyDir returns the directory for a list; "": this user has none.
func historyDir(l airgap.ListNumber) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "tidepool-exports", content.Sum([]byte(l.Signer + "\x00" + l.Name)).Hex()[:16])
}

// writtenNumbers returns the numbers that this host has written of a list, sorted.
func writtenNumbers(l airgap.ListNumber) (numbers []int64) {
	files, _ := os.ReadDir(historyDir(l)) // without them, export relies on the receipt
	for _, f := range files {
		if n, err := strconv.ParseInt(f.Name(), 10, 64); err == nil {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

func historyFile(l airgap.ListNumber, number int64) string {
	return filepath.Join(historyDir(l), strconv.FormatInt(number, 10))
}

// rememberList records a bundle that was written, and warns if the site will take it for an old one.
func rememberList(cmd *cobra.Command, l *bundle.List) {
	if l.Site == nil {
		return
	}
	id := airgap.ListNumber{Name: l.Site.Name, Number: l.Site.Number, Signer: fingerprintOf(l.Signer)}
	numbers := writtenNumbers(id)
	if n := len(numbers); n > 0 && numbers[n-1] > id.Number {
		cli.Warn(cmd, []string{fmt.Sprintf("this list has the number %d, but this host has already written %d: check its clock. A site that has that "+
			"list imports this one only with --as-newest, or if it is exported with --have and the site's last receipt", id.Number, numbers[n-1])})
	}
	written := l.Created // the file's time: lists that were exported with the same receipt are ordered by their dates
	if twin, err := os.Stat(historyFile(id, id.Number)); err == nil && twin.ModTime().Sub(written) > time.Minute {
		written = twin.ModTime()
		cli.Warn(cmd, []string{fmt.Sprintf("this list is dated %s, but this host wrote one with the same number on %s: check its clock. A site that has "+
			"that list imports this one only with --as-newest", l.Created.Format(time.DateOnly), written.Format(time.DateOnly))})
	}
	blobs := &bundle.Inventory{}
	blobs.AddBundle(l)
	if twin, err := readInventory(historyFile(id, id.Number)); err == nil { // exported with the same receipt: either may arrive
		blobs = commonBlobs(blobs, twin)
	}
	var text bytes.Buffer
	if historyDir(id) != "" && os.MkdirAll(historyDir(id), 0o700) == nil && blobs.Write(&text, time.Now()) == nil {
		_ = system.ReplaceFile(historyFile(id, id.Number), text.Bytes(), 0o600, nil) // it is only a precaution
		_ = os.Chtimes(historyFile(id, id.Number), written, written)
	}
	for _, old := range numbers[:max(0, len(numbers)-rememberedLists)] {
		_ = os.Remove(historyFile(id, old))
	}
}

func readInventory(file string) (*bundle.Inventory, error) {
	text, err := textfile.ReadFile(file, bundle.MaxInventory)
	if err != nil {
		return nil, err
	}
	v := &bundle.Inventory{}
	return v, v.Read(bytes.NewReader(text))
}

// commonBlobs returns the blobs that two inventories have in the same repositories, as an inventory of the servers of the first.
func commonBlobs(a, b *bundle.Inventory) *bundle.Inventory {
	servers := a.Servers
	a.Servers, b.Servers = []string{"a"}, []string{"b"}
	common := bundle.Common([]*bundle.Inventory{a, b})
	common.Servers = servers
	return common
}

// laterBundles returns the blobs of the bundles of a list that were written after the one of a receipt, by the file that has them. The
// output file counts too, because the medium may come from another host.
func (x *exporting) laterBundles(l airgap.ListNumber) map[string]*bundle.Inventory {
	later := map[string]*bundle.Inventory{}
	for _, number := range writtenNumbers(l) {
		if number > l.Number {
			if v, err := readInventory(historyFile(l, number)); err == nil {
				later[historyFile(l, number)] = v
			}
		}
	}
	if b, err := bundle.Open(x.out.File, nil); err == nil {
		if b.Site != nil && b.Site.Name == l.Name && fingerprintOf(b.Signer) == l.Signer && b.Site.Number > l.Number {
			later[x.out.File] = &bundle.Inventory{}
			later[x.out.File].AddBundle(b.List)
		}
		_ = b.Close()
	}
	return later
}

// distrustOutdated takes out of a receipt the blobs that the site may have deleted for later bundles.
func (x *exporting) distrustOutdated(cmd *cobra.Command, file string, r *airgap.Receipt) {
	for _, l := range r.Lists {
		later := x.laterBundles(l)
		for _, blobs := range later {
			r.Have = *commonBlobs(&r.Have, blobs)
		}
		if files := slices.Sorted(maps.Keys(later)); len(files) > 0 {
			cli.Warn(cmd, []string{cli.Printable(fmt.Sprintf("%s is older than the last bundle of the list %s, so this bundle also includes the "+
				"layers that the site may have deleted since. "+
				"For a smaller bundle, use the receipt of the last import; or, if no later bundle has reached the site, "+
				"delete %s", file, l.Name, strings.Join(files, " and ")))})
		}
	}
}
