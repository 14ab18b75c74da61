package command

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/transfer"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/deletion"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// airGap is a tidepool with registries and one without a connection. Files go from one to the other.
type airGap struct {
	t            *testing.T
	registry     *origintest.Origin
	online, site *server.Server
	dir          string
	signer       string // the file of a private key
}

func newAirGap(t *testing.T) *airGap {
	t.Helper()
	t.Setenv("HOME", t.TempDir())
	g := &airGap{t: t, registry: origintest.New(), dir: t.TempDir()}
	url := origintest.Serve(t, g.registry).URL
	g.online = running(t, url, "missing: 0s\ntags: [{match: '**', fresh: never}]\nupstreams: {ghcr.io: {endpoints: ['"+url+"']}}\n")
	g.site = running(t, url, "access: {open: true}\noffline: true\n")
	g.signer = g.newKey("sign.key")
	return g
}

func (g *airGap) file(name string) string { return filepath.Join(g.dir, name) }

// newKey writes a private key.
func (g *airGap) newKey(name string) (file string) {
	g.t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		g.t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err == nil {
		err = os.WriteFile(g.file(name), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), 0o600)
	}
	if err != nil {
		g.t.Fatal(err)
	}
	return g.file(name)
}

// versions puts images of a repository into the registry. Each has the layers of those before it, and one more.
func (g *airGap) versions(repo string, tags ...string) (all []*origintest.Image) {
	var layers []origintest.Layer
	for _, tag := range tags {
		layers = append(layers, origintest.Layer{Size: 50 << 10})
		all = append(all, g.registry.PutImage(repo, tag, origintest.Spec{Layers: layers, Seed: uint64(len(repo))}))
	}
	return all
}

// export writes a file with a list, and returns how large it is.
func (g *airGap) export(file, list string, more ...string) int64 {
	g.t.Helper()
	line := []string{"export", "--from", "http://" + g.online.Addr.String(), "-o", g.file(file), "--list", list, "--sign-key", g.signer}
	if code, out, errs := says(g.t.Context(), append(line, more...)...); code != 0 {
		g.t.Fatalf("%s: %d %s %s", file, code, out, errs)
	}
	fi, err := os.Stat(g.file(file))
	if err != nil {
		g.t.Fatal(err)
	}
	return fi.Size()
}

// load imports files and returns what import says.
func (g *airGap) load(want int, line ...string) (doc transfer.Imported) {
	g.t.Helper()
	for i, word := range line {
		if strings.HasSuffix(word, ".tar") {
			line[i] = g.file(word)
		}
	}
	line = append(line, "--to", "http://"+g.site.Addr.String(), "--want", g.file("want.txt"), "--output", "json")
	code, out, errs := says(g.t.Context(), append([]string{"import"}, line...)...)
	if err := json.Unmarshal([]byte(out), &doc); err != nil || code != want {
		g.t.Fatalf("%v: %d %s %s", line, code, out, errs)
	}
	return doc
}

// deletedTags returns the tags that an import has deleted or would delete, with their repositories.
func deletedTags(d *deletion.Plan) (all []string) {
	if d == nil {
		return nil
	}
	for _, x := range d.Images {
		for _, tag := range x.Tags {
			all = append(all, x.Image+":"+tag)
		}
	}
	return all
}

// has checks what the site has.
func (g *airGap) has(want bool, images ...string) {
	g.t.Helper()
	for _, image := range images {
		at := strings.IndexAny(image, ":@")
		if got := has(g.t, g.site, image[:at], image[at+1:]); got != want {
			g.t.Errorf("the site has %s: %t", image, got)
		}
	}
}

const app, tool = "docker.io/library/app", "ghcr.io/org/tool"

// TestListDeletes brings two lists. Only what the first has brought goes.
func TestListDeletes(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	first := g.versions("library/app", "1", "2")[0]
	g.registry.Put("library/app", "latest", first)
	own := g.versions("org/tool", "1", "2")[1]
	pushed(t, g.site, tool, "2", own) // is on the first list too
	g.export("1.tar", "Werk  Süd 3", "app:1", "app:latest", tool+":1", tool+":2")
	if doc := g.load(0, "1.tar", "--remove", "--yes"); doc.Unlisted != nil ||
		doc.Lists[0].Name != "Werk Süd 3" || doc.Lists[0].Newest != doc.Lists[0].Number {
		t.Errorf("%+v", doc)
	}
	pushed(t, g.site, app, "mine", first)
	pushed(t, g.site, "docker.io/library/own", "1", own)

	second := g.versions("library/app", "1", "2")[1]
	g.registry.Put("library/app", "latest", second)
	g.export("2.tar", "Werk Su\u0308d 3", "app:2", "app:latest", "--since", g.file("1.tar"))
	gone := []string{app + ":1", tool + ":1"}
	for _, line := range [][]string{{"2.tar", "--dry-run"}, {"2.tar"}, {"2.tar", "--dry-run", "--remove"}} {
		doc := g.load(0, line...)
		if !slices.Equal(deletedTags(doc.Unlisted), gone) || !doc.Unlisted.DryRun {
			t.Errorf("%v: %+v", line, doc.Unlisted)
		}
		g.has(true, gone...)
		g.has(len(line) != 2 || line[1] != "--dry-run", app+":2")
	}
	if doc := g.load(0, "2.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), gone) || doc.Unlisted.DryRun {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(false, gone...)
	stays := []string{app + ":mine", app + ":2", app + ":latest", tool + ":2", "docker.io/library/own:1"}
	g.has(true, stays...)

	// An older list deletes nothing, brings back nothing and moves no tag back.
	receipt := g.file("receipt.txt")
	if doc := g.load(0, "1.tar", "--remove", "--yes", "--receipt", receipt, "--sign-key", g.newKey("site.key")); doc.Unlisted != nil ||
		doc.Images != 0 || doc.Lists[0].Newest <= doc.Lists[0].Number {
		t.Errorf("%+v", doc)
	}
	if size := g.export("3.tar", "Werk Süd 3", "app:2", "app:latest", "--have", receipt); size > 20<<10 {
		t.Errorf("the site has everything, and a file of %d bytes is written", size)
	}
	g.has(false, gone...)
	g.has(true, stays...)
	if code, out, _ := says(t.Context(), "ls", "app:latest"); code != 0 ||
		!strings.Contains(out, second.Top.Digest.String()[:19]) || strings.Contains(out, "invalid") {
		t.Errorf("%d %s", code, out)
	}
	if doc := g.load(0, "2.tar", "--remove", "--yes"); doc.Unlisted != nil || doc.Bytes != 0 {
		t.Errorf("%+v", doc)
	}
}

// TestListsInWrongOrder brings the second delta first. It is complete when the first has come and it is imported again.
func TestListsInWrongOrder(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.versions("library/app", "1", "2", "3")
	for n, line := range [][]string{
		{"app:1"}, {"app:2", "--since", g.file("1.tar")}, {"app:3", "--since", g.file("1.tar"), "--since", g.file("2.tar")},
	} {
		size := g.export(string(rune('1'+n))+".tar", "plant", line...)
		if n > 0 && size > 70<<10 {
			t.Errorf("an update of 50 KB takes %d bytes", size)
		}
	}
	g.load(0, "1.tar")
	if doc := g.load(failed, "3.tar", "--remove", "--yes"); doc.Failed != 1 || doc.Unlisted != nil {
		t.Errorf("%+v", doc)
	}
	g.has(true, app+":1")
	if doc := g.load(0, "2.tar", "--remove", "--yes"); doc.Images != 1 || doc.Unlisted != nil {
		t.Errorf("%+v", doc)
	}
	if doc := g.load(0, "3.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":1", app + ":2"}) {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(true, app+":3")
	g.has(false, app+":1", app+":2")
}

// TestListsTogether imports two deltas at once: only the images of the newer are there then.
func TestListsTogether(t *testing.T) {
	g := newAirGap(t)
	g.versions("library/app", "1", "2")
	g.export("1.tar", "plant", "app:1")
	g.export("2.tar", "plant", "app:2", "--since", g.file("1.tar"))
	if doc := g.load(0, "2.tar", "1.tar"); doc.Images != 1 || doc.Unlisted != nil {
		t.Errorf("%+v", doc)
	}
	g.has(true, app+":2")
	g.has(false, app+":1")
}

// TestTwoLists keeps what another list names, also one of another signer, until none does.
func TestTwoLists(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.versions("library/app", "1", "2", "3")
	g.export("a1.tar", "a", "app:1", "app:2", "app:3")
	g.export("a2.tar", "a", "app:3", "--since", g.file("a1.tar"))
	g.export("b1.tar", "b", "app:1")
	g.export("b2.tar", "b", "app:3", "--since", g.file("b1.tar"))
	mine := g.signer
	g.signer = g.newKey("other.key")
	g.export("c1.tar", "a", "app:2")
	g.export("c2.tar", "a", "app:3", "--since", g.file("c1.tar"))
	g.signer = mine
	g.load(0, "a1.tar")
	g.load(0, "b1.tar")
	g.load(0, "c1.tar")
	if doc := g.load(0, "a2.tar", "--remove", "--yes"); doc.Unlisted != nil {
		t.Errorf("%+v", doc.Unlisted)
	}
	if doc := g.load(0, "c2.tar", "--remove", "--yes"); doc.Unlisted != nil { // this signer has not brought it
		t.Errorf("%+v", doc.Unlisted)
	}
	if doc := g.load(0, "b2.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":1", app + ":2"}) {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(true, app+":3")
}

// TestListOfAbsent keeps at the site what could not be exported this time.
func TestListOfAbsent(t *testing.T) {
	g := newAirGap(t)
	g.versions("library/app", "1", "2")
	g.export("1.tar", "plant", "app:1", "app:2")
	g.load(0, "1.tar")
	line := []string{"export", "--from", "http://" + g.online.Addr.String(), "-o", g.file("2.tar"),
		"--list", "plant", "--sign-key", g.signer, "--since", g.file("1.tar")}
	g.registry.When(origintest.Repo("library/app"), origintest.Ref("1")).Status(http.StatusNotFound)
	if code, out, errs := says(t.Context(), append(line, "app:1", "app:2")...); code != partlyDone {
		t.Errorf("%d %s %s", code, out, errs)
	}
	if doc := g.load(0, "2.tar", "--remove", "--yes"); doc.Unlisted != nil {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(true, app+":1", app+":2")
}

// TestReceipt writes a receipt, changes it on the way, and exports with it.
func TestReceipt(t *testing.T) {
	g := newAirGap(t)
	g.versions("library/app", "1", "2")
	g.export("1.tar", "Werk 3", "app:1")
	site, receipt := g.newKey("site.key"), g.file("receipt.txt")
	g.load(0, "1.tar", "--receipt", receipt, "--sign-key", site)
	text, err := os.ReadFile(receipt)
	if err != nil {
		t.Fatal(err)
	}
	code, out, errs := says(t.Context(), "verify", receipt, "--verify-key", site)
	if code != 0 || !strings.Contains(out, "Werk 3, number ") || !strings.Contains(out, app+":1@sha256:") {
		t.Errorf("%d %s %s", code, out, errs)
	}
	for name, c := range map[string]struct {
		text string
		line []string
		says string // "": the update has only what is new
	}{
		"as it is":            {string(text), []string{"--verify-key", site}, ""},
		"saved by Windows":    {"\ufeff" + strings.ReplaceAll(string(text), "\n", " \r\n"), []string{"--list", "Werk 3"}, ""},
		"another digest":      {strings.Replace(string(text), "\nsha256:", "\nsha256:00", 1), nil, "changed after it was signed"},
		"without a signature": {string(text[:strings.Index(string(text), "# signature")]), nil, "changed after it was signed"},
		"of another site":     {string(text), []string{"--verify-key", g.signer}, "signed by another key"},
		"of another list":     {string(text), []string{"--list", "Werk 4"}, `is for the list "Werk 3"`},
		"another but trusted": {string(text), []string{"--list", "Werk 4", "--verify-key", site}, ""},
		"an inventory":        {app + "\n", []string{"--verify-key", site}, "not signed"},
	} {
		t.Run(name, func(t *testing.T) {
			have, file := filepath.Join(t.TempDir(), "have.txt"), filepath.Join(t.TempDir(), "2.tar")
			if err := os.WriteFile(have, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			line := append([]string{"export", "--from", "http://" + g.online.Addr.String(), "-o", file,
				"--have", have, "--sign-key", g.signer, "app:2"}, c.line...)
			code, out, errs := says(t.Context(), line...)
			if c.says != "" {
				if code != misused || !strings.Contains(errs, c.says) {
					t.Errorf("%d %s %s", code, out, errs)
				}
				return
			}
			if fi, err := os.Stat(file); code != 0 || err != nil || fi.Size() > 70<<10 {
				t.Errorf("%d %s %s %v %v", code, out, errs, fi, err)
			}
		})
	}
}

// TestListMisasked refuses lists that would delete by mistake.
func TestListMisasked(t *testing.T) {
	key, file := (&airGap{t: t, dir: t.TempDir()}).newKey("sign.key"), filepath.Join(t.TempDir(), "images.txt")
	if err := os.WriteFile(file, []byte("app:1\nnot an image\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, line := range map[string][]string{
		"a list must be complete":  {"export", "-o", "x.tar", "--list", "a", "--sign-key", key, "-f", file},
		"needs a name":             {"export", "-o", "x.tar", "--list", " ", "--sign-key", key, "app:1"},
		"add --sign-key":           {"export", "-o", "x.tar", "--list", "a", "app:1"},
		"remove --list":            {"export", "-o", "x.tar", "--list", "a", "--want", "x"},
		"pass --yes":               {"import", "x.tar", "--remove"},
		"a receipt must be signed": {"import", "x.tar", "--receipt", "x"},
		"--sign-key signs the rec": {"import", "x.tar", "--sign-key", "x"},
	} {
		if code, _, errs := says(t.Context(), line...); code != misused || !strings.Contains(errs, want) {
			t.Errorf("%v: %d %s", line, code, errs)
		}
	}
}

// TestListsAtOnce imports lists of one signer at the same time. The site remembers all of them.
func TestListsAtOnce(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	g := newAirGap(t)
	tags := []string{"1", "2", "3", "4", "5", "6"}
	g.versions("library/app", append(tags, "7")...)
	for _, tag := range tags {
		g.export(tag+".tar", "list "+tag, "app:"+tag)
	}
	var all sync.WaitGroup
	for _, tag := range tags {
		all.Go(func() {
			if code, out, errs := says(t.Context(), "import", g.file(tag+".tar"), "--to", "http://"+g.site.Addr.String()); code != 0 {
				t.Errorf("%d %s %s", code, out, errs)
			}
		})
	}
	all.Wait()
	var gone []string
	for _, tag := range tags {
		g.export("next.tar", "list "+tag, "app:7", "--since", g.file(tag+".tar"))
		if doc := g.load(0, "next.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":" + tag}) {
			t.Errorf("%s: %+v", tag, doc.Unlisted)
		}
		gone = append(gone, app+":"+tag)
	}
	g.has(false, gone...)
	g.has(true, app+":7")
}

// TestListOfRecalled brings a list with an image that was recalled at the site. The rest of the list is done.
func TestListOfRecalled(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	bad := g.versions("library/app", "1", "2", "3")[1]
	g.export("1.tar", "plant", "app:1", "app:2")
	g.load(0, "1.tar")
	if code, out, errs := says(t.Context(), "recall", "app@"+bad.Top.Digest.String(), "--because", "it is harmful", "--yes"); code != 0 {
		t.Fatalf("%d %s %s", code, out, errs)
	}
	g.export("2.tar", "plant", "app:2", "app:3", "--since", g.file("1.tar"))
	for _, line := range [][]string{{"2.tar", "--dry-run"}, {"2.tar", "--remove", "--yes"}} {
		doc := g.load(partlyDone, line...)
		if doc.Failed != 1 || !doc.Results[0].Recalled || doc.Results[0].Lacks != nil ||
			!slices.Equal(deletedTags(doc.Unlisted), []string{app + ":1"}) {
			t.Errorf("%v: %+v %+v", line, doc, doc.Unlisted)
		}
	}
	g.has(true, app+":3")
	g.has(false, app+":1", app+":2")
	if _, err := os.Stat(g.file("want.txt")); err == nil {
		t.Error("the recalled image is to be brought again")
	}
	if doc := g.load(failed, "1.tar", "--remove", "--yes"); doc.Images != 1 || doc.Unlisted != nil {
		t.Errorf("%+v", doc)
	}
	g.has(false, app+":1") // the older list does not bring it back
}

// export --self delivers an image of this repository, and later bundles lack it.
func TestListNeverDeletesOwnImage(t *testing.T) {
	testenv.Slow(t)
	g := newAirGap(t)
	g.versions("library/tidepool", "1")
	g.versions("library/app", "1", "2")
	g.export("1.tar", "plant", "app:1", "tidepool:1")
	g.load(0, "1.tar")
	g.export("2.tar", "plant", "app:2")
	if doc := g.load(0, "2.tar", "--remove", "--yes"); !slices.Equal(deletedTags(doc.Unlisted), []string{app + ":1"}) {
		t.Errorf("%+v", doc.Unlisted)
	}
	g.has(true, "docker.io/library/tidepool:1")
}
