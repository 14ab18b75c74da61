package command

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestListOfDigests has a list from Windows with digests in place of tags, signed by the key that also signs the receipts.
func TestListOfDigests(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	all := g.versions("library/app", "1", "2", "V3")
	at := func(n int) string { return "app@" + all[n].Top.Digest.String() }
	write := func(images ...string) string {
		file := g.file("images.txt")
		if err := os.WriteFile(file, []byte("\ufeff"+strings.Join(images, "\r\n")+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	receipt := g.file("receipt.txt")
	g.export("1.tar", "Plant", "-f", write(at(0), at(1), "app:V3"))
	g.load(0, "1.tar", "--receipt", receipt, "--sign-key", g.signer)
	g.has(true, app+"@"+all[0].Top.Digest.String(), app+":V3")
	if size := g.export("2.tar", "Plant", "-f", write(at(1), "app:V3"), "--have", receipt, "--verify-key", g.signer); size > 30<<10 {
		t.Errorf("the site has everything, and a file of %d bytes is written", size)
	}
	doc := g.load(0, "2.tar", "--remove", "--yes")
	if doc.Unlisted == nil || len(doc.Unlisted.Images) != 1 ||
		!slices.Equal(doc.Unlisted.Images[0].Names(), []string{app + "@" + all[0].Top.Digest.String()}) {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(false, app+"@"+all[0].Top.Digest.String())
	g.has(true, app+"@"+all[1].Top.Digest.String(), app+":V3")
}
