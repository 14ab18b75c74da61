package command

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Each of these tests is one story that TestSiteOverYears may or may not come upon, with its exact result.

const simApp, simTool = "docker.io/library/app", "lab.test/org/tool" // the site's configuration names only the first registry

var bothPlatforms = []string{amd64, arm64}

// story is a simulation whose steps a test chooses.
type story struct {
	*years
	output string // of the last command
}

// playStory runs a story beside the others. All share one directory for what export remembers, in which each has its own key.
func playStory(t *testing.T, name, disk string, steps func(*story)) {
	t.Run(name, func(t *testing.T) {
		testenv.Slow(t)
		t.Parallel()
		y := &years{t: t, random: rand.New(rand.NewPCG(1, 0)), calendar: newCalendar(), dir: t.TempDir(), broken: map[string]bool{}}
		y.key, y.upstream = (&airGap{t: t, dir: y.dir}).newKey("sign.key"), newPublisher(y.random, false)
		y.from, y.site = []string{"--from", origintest.Serve(t, y.upstream.origin).URL}, y.newSite(1, disk, 0)
		steps(&story{years: y})
	})
}

func (s *story) path(name string) string { return filepath.Join(s.dir, name) }

// command runs a command at the site, and checks its exit code and parts of its output.
func (s *story) command(code int, line string, says ...string) {
	s.t.Helper()
	args := strings.Fields(line)
	flags := s.site.flags(0)
	switch args[0] {
	case "import":
		flags = append(flags, "--receipt", s.path("receipt.txt"), "--sign-key", s.key)
	case "delete":
		flags = flags[:2]
	default:
		flags = flags[2:]
	}
	got, output := commandAt(s.t.Context(), s.site.now, append(args, flags...)...)
	s.output = output
	if got != code || slices.ContainsFunc(says, func(text string) bool { return !strings.Contains(output, text) }) {
		s.t.Fatalf("%s: want exit code %d and %q, got %d:\n%s", line, code, says, got, output)
	}
}

// write exports a list a day after the last command, and returns the file.
func (s *story) write(args ...string) string {
	s.t.Helper()
	s.calendar.skip(simDay)
	d := s.export(s.calendar.now, append([]string{"--list", "plant"}, args...)...)
	if d == nil {
		s.t.Fatalf("nothing was exported: %s", s.story[len(s.story)-1])
	}
	return d.file
}

// carry exports a list and imports it with --remove.
func (s *story) carry(code int, images ...string) {
	s.t.Helper()
	s.command(code, "import --remove --yes "+s.write(images...))
}

// serves checks which release a tag or a digest is, and that all its platforms can be pulled; nil: the name is not served.
func (s *story) serves(name string, want *release) {
	s.t.Helper()
	at := strings.IndexAny(name, ":@")
	got := s.upstream.releases[name[:at]+"@"+content.Sum(s.site.get(name[:at], "manifests", name[at+1:])).String()]
	if got != want {
		s.t.Fatalf("%s is %v, want %v, after:\n%s", name, got, want, s.output)
	}
	if want != nil && len(without(want.platforms, s.site.partsOf(want))) > 0 {
		s.t.Fatalf("%s has only %v, want %v", name, s.site.partsOf(want), want.platforms)
	}
}

func (s *story) hasSignatures(r *release, want int) {
	s.t.Helper()
	if m, _ := s.site.pulls(r.repo, signatureTag(r.top.Digest)); len(m.Layers) != want {
		s.t.Fatalf("%v has %d signatures, want %d, after:\n%s", r, len(m.Layers), want, s.output)
	}
}

func (s *story) newSite() { s.site = s.years.newSite(1, "1GiB", 0) }

func (s *story) size(file string) int64 {
	fi, err := os.Stat(file)
	s.site.must(err)
	return fi.Size()
}

func TestImportNeverMakesASiteWorse(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	playStory(t, "a tag stays if the new image has lost a platform", "1GiB", func(s *story) {
		good := s.upstream.publish(simTool, bothPlatforms, "1")
		s.carry(0, simTool+":1")
		broken := s.upstream.publish(simTool, bothPlatforms, "1")
		s.upstream.origin.Delete(simTool, broken.ownLayers[amd64])
		s.command(partlyDone, "import --remove --yes "+s.write(simTool+":1"), "linux/amd64 is missing", "tidepool tag "+broken.name()+" 1")
		s.serves(simTool+":1", good)
		s.calendar.skip(30 * simDay) // want.txt lies beside the receipt, and completes the image a month later
		s.upstream.repair()
		s.command(0, "import "+s.export(s.calendar.now, "--want", s.path("want.txt")).file)
		s.serves(simTool+":1", broken)

		s.command(0, "history "+simTool+":1", good.top.Digest.String())
		s.command(0, "tag "+good.name()+" 1")
		s.serves(simTool+":1", good)
	})
	playStory(t, "a choice of platforms moves the tag and is named", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1")
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.command(0, "import "+s.write(simApp+":1", "--platform", amd64), "it has no linux/arm64")
	})
	playStory(t, "a replaced digest stays until a later --remove names it", "1GiB", func(s *story) {
		old := s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1")
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1")
		s.calendar.skip(400 * simDay)
		s.site.awaitCleanUp(s.calendar)
		s.command(0, "import "+s.write(simApp+":1"), "--remove deletes them", old.top.Digest.String())
		s.serves(old.name(), old)
		s.carry(0, simApp+":1") // the pull has restarted its time
		s.serves(old.name(), old)
		s.calendar.skip(31 * simDay)
		s.command(0, "import --remove --yes "+s.write(simApp+":1"), "deleted, because they were replaced", old.top.Digest.String())
		s.serves(old.name(), nil)
	})
	playStory(t, "a replaced digest outlives its version tag", "1GiB", func(s *story) {
		old := s.upstream.publish(simApp, bothPlatforms, "1", "1.4.1")
		s.carry(0, simApp+":1", simApp+":1.4.1")
		s.upstream.publish(simApp, bothPlatforms, "1", "1.4.2")
		s.carry(0, simApp+":1", simApp+":1.4.2")
		s.calendar.skip(2 * simDay)
		s.site.awaitCleanUp(s.calendar)
		s.serves(simApp+":1.4.1", nil)
		s.serves(old.name(), old)
	})
}

func TestOrderOfBundlesDoesNotMatter(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	playStory(t, "signatures of all bundles", "1GiB", func(s *story) {
		r := s.upstream.publish(simApp, bothPlatforms, "1")
		unsigned := s.write(simApp + ":1")
		s.upstream.sign(r)
		once := s.write(simApp + ":1")
		s.upstream.sign(r)
		twice := s.write(simApp + ":1")
		for _, imports := range [][]string{{unsigned + " " + twice + " " + once}, {twice, once, unsigned}} {
			s.newSite()
			for _, files := range imports {
				s.command(0, "import "+files)
			}
			s.hasSignatures(r, 2)
		}
	})
	playStory(t, "a tag that the newest list could not export", "1GiB", func(s *story) {
		s.upstream.publish(simTool, bothPlatforms, "1")
		s.upstream.publish(simApp, bothPlatforms, "1")
		first := s.write(simApp+":1", simTool+":1")
		newer := s.upstream.publish(simApp, bothPlatforms, "1")
		second := s.write(simApp+":1", simTool+":1")
		s.upstream.untag(simApp + ":1")
		third := s.write(simApp+":1", simTool+":1")
		for _, imports := range [][]string{{second, third, first}, {third, first, second}, {second + " " + first + " " + third}} {
			s.newSite()
			for _, files := range imports {
				s.command(0, "import --remove --yes "+files)
			}
			s.serves(simApp+":1", newer)
		}
	})
	playStory(t, "bundles without a list", "1GiB", func(s *story) {
		older := s.upstream.publish(simApp, bothPlatforms, "1")
		first := s.export(s.calendar.now, simApp+":1").file
		newer := s.upstream.publish(simApp, bothPlatforms, "1")
		s.command(0, "import "+s.export(s.calendar.now, simApp+":1").file)
		s.command(0, "import "+first, "superseded by the newer "+newer.top.Digest.String())
		s.serves(simApp+":1", newer)
		s.command(0, "import --as-newest "+first)
		s.serves(simApp+":1", older)
	})
	playStory(t, "a list from the future", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.command(0, "import "+s.export(s.calendar.offBy(365*simDay), "--list", "plant", simApp+":1").file, "which is in the future")
		next := s.upstream.publish(simApp, bothPlatforms, "1")
		file := s.write(simApp + ":1")
		s.command(partlyDone, "import "+file, "nothing was imported", "--as-newest")
		s.command(0, "import --as-newest "+file)
		s.serves(simApp+":1", next)
		s.command(0, "import "+file, "was already present")
		last := s.upstream.publish(simApp, bothPlatforms, "1")
		s.carry(0, simApp+":1", "--have", s.path("receipt.txt"))
		s.serves(simApp+":1", last)
	})
}

func TestDiskUseFollowsTheLists(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	const tight = "256KiB" // for ten layers
	three := func(s *story, tag string) (names []string, releases []*release) {
		for _, repo := range []string{simApp, simApp + "s", simTool} {
			names, releases = append(names, repo+":"+tag), append(releases, s.upstream.publish(repo, bothPlatforms, tag))
		}
		return names, releases
	}
	playStory(t, "replaced images count as room", tight, func(s *story) {
		names, old := three(s, "1")
		s.carry(0, names...)
		_, next := three(s, "1")
		s.command(0, "import "+s.write(names...), old[0].name()+" (", "will be deleted", old[0].name()+" was deleted")
		for n, name := range names {
			s.serves(name, next[n])
		}
	})
	playStory(t, "a swap that does not fit names what can go", tight, func(s *story) {
		old, _ := three(s, "1")
		s.carry(0, old...)
		names, next := three(s, "2")
		file := s.write(names...)
		s.command(failed, "import --remove --yes "+file, "nothing was imported", simTool+":1 (48 KiB)", "tidepool delete "+strings.Join(old, " "))
		s.command(0, "delete --yes "+strings.Join(old, " "))
		s.command(0, "import --remove --yes "+file)
		s.serves(names[2], next[2])
	})
	for name, free := range map[string]func(*story){
		"time":  func(s *story) { s.site.awaitCleanUp(s.calendar) },
		"purge": func(s *story) { s.command(0, "purge --deleted --yes") },
	} {
		playStory(t, "deleted layers are freed by "+name, "1GiB", func(s *story) {
			names, releases := three(s, "1")
			s.upstream.sign(releases[0])
			s.carry(0, names...)
			s.carry(0, names[1])
			free(s)
			for _, d := range []content.Digest{releases[0].ownLayers[arm64], releases[0].signatures[0].Digest, releases[2].ownLayers[amd64]} {
				// Files are unlinked in the background. The calendar hardly moves meanwhile, so nothing expires.
				s.site.await("the deletion of "+d.String(), func() bool { return !strings.Contains(s.site.files(), d.Hex()[8:]) })
			}
		})
	}
	playStory(t, "all that a list once had is deleted", "1GiB", func(s *story) {
		names, releases := three(s, "1")
		extra := s.upstream.publish(simTool, bothPlatforms, "extra")
		s.command(0, "import "+s.export(s.calendar.now, names[0], simTool+":extra").file)
		s.carry(0, names...)
		s.upstream.publish(releases[1].repo, bothPlatforms, "1")
		failing := s.write(names[1], "--since", s.write(names[1]))
		s.command(failed, "import "+failing)
		s.upstream.publish(simTool, bothPlatforms, "1")
		s.carry(0, names[2], releases[2].name())
		s.serves(names[0], nil)
		s.serves(names[1], nil)
		s.calendar.skip(31 * simDay)
		s.command(0, "import --remove --yes "+s.write(names[2]), "tidepool delete "+simTool+":extra")
		s.serves(releases[2].name(), nil)
		s.serves(simTool+":extra", extra)
	})
}

func TestReceiptsCoverTheSite(t *testing.T) {
	t.Parallel()
	playStory(t, "after a bundle of --want", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		s.upstream.serial += 8 // for another base layer
		s.upstream.publish(simTool, bothPlatforms, "1")
		s.command(partlyDone, "import "+s.write(simApp+":1", simTool+":1", "--since", s.export(s.calendar.now, simTool+":1", "--platform", arm64).file))
		s.site.awaitCleanUp(s.calendar) // of the layers that have arrived
		s.command(0, "import "+s.export(s.calendar.now, "--want", s.path("want.txt")).file)
		if size := s.size(s.write(simApp+":1", simTool+":1", "--have", s.path("receipt.txt"))); size > simLayerSize {
			s.t.Errorf("the site has everything, and the next bundle has %d bytes", size)
		}
	})
	playStory(t, "if one is lost", "1GiB", func(s *story) {
		first := s.upstream.publish(simApp, bothPlatforms, "1")
		s.upstream.publish(simTool, bothPlatforms, "1")
		s.carry(0, simApp+":1", simTool+":1")
		s.site.must(os.Rename(s.path("receipt.txt"), s.path("old.txt")))
		s.carry(0, simTool+":1", "--have", s.path("old.txt"))
		s.site.awaitCleanUp(s.calendar)
		s.carry(0, simApp+":1", simTool+":1", "--have", s.path("old.txt"))
		s.serves(simApp+":1", first)
		if !slices.ContainsFunc(s.story, func(line string) bool { return strings.Contains(line, "use the receipt of the last import") }) {
			s.t.Errorf("export has not said which receipt to use: %q", s.story)
		}
	})
}

func TestWhatClientsCanPullIsCarried(t *testing.T) {
	t.Parallel()
	playStory(t, "a wrong size and an embedded config", "1GiB", func(s *story) {
		r := &release{repo: simApp, blobs: map[content.Digest][]byte{}}
		layer := s.upstream.putBlob(r, "application/octet-stream", []byte("a layer"))
		body := fmt.Sprintf(`{"schemaVersion":2,"mediaType":%q,"layers":[{"mediaType":"a/b","digest":%q,"size":99}],`+
			`"config":{"mediaType":"a/c","digest":%q,"size":2,"data":"e30="}}`, content.TypeImage, layer.Digest, content.Sum([]byte("{}")))
		s.upstream.origin.PutManifest(simApp, "1", content.TypeImage, origintest.Bytes([]byte(body)))
		const warning = "has 7 bytes, but its manifest says 99"
		if code, output := commandAt(t.Context(), s.calendar.now, append(s.from, "export", "-o", s.path("odd.tar"), simApp+":1")...); code != 0 ||
			!strings.Contains(output, warning) {
			s.t.Fatalf("want exit code 0 and a warning, got %d: %s", code, output)
		}
		s.command(0, "import "+s.path("odd.tar"), warning)
		if _, ok := s.site.pulls(simApp, "1"); !ok {
			s.t.Error("the site does not serve all of the image")
		}
		s.site = &watchedSite{simSite: startSite(s.t, s.calendar.now, 1, "1GiB", s.from[1]+"/v2/docker.io", "")}
		s.command(0, "pin app:1")
	})
	playStory(t, "through a proxy that limits request bodies", "1GiB", func(s *story) {
		img := s.upstream.origin.PutImage(simApp, "1", origintest.Spec{Layers: []origintest.Layer{{Size: 300 << 10, Form: origintest.Raw}}})
		if code, output := commandAt(t.Context(), s.calendar.now, append(s.from, "export", "-o", s.path("big.tar"), simApp+":1")...); code != 0 {
			s.t.Fatal(output)
		}
		forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.site.members[0].Addr.String()})
		front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.ContentLength > 100<<10 {
				http.Error(w, "413 Request Entity Too Large", http.StatusRequestEntityTooLarge)
				return
			}
			forward.ServeHTTP(w, r)
		}))
		defer front.Close()
		s.command(0, "import "+s.path("big.tar")+" --to "+front.URL)
		if _, ok := s.site.pulls(simApp, img.Top.Digest.String()); !ok {
			s.t.Error("the site does not serve all of the image")
		}
	})
}

// TestClusterImportsImagesThatShareALayer imports into repositories that different members own.
func TestClusterImportsImagesThatShareALayer(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	playStory(t, "unconfigured registry", "1GiB", func(s *story) {
		s.site = s.years.newSite(3, "1GiB", 0)
		var names []string
		for n := range 24 {
			s.upstream.serial = 0 // for the same base layer
			s.upstream.publish(fmt.Sprint(simTool, n), []string{amd64}, "1")
			names = append(names, fmt.Sprint(simTool, n, ":1"))
		}
		s.carry(0, names...)
	})
}

// TestOfflineClusterListsAllTags checks what --remove relies on before it deletes an image by its digest: that it knows all its tags.
func TestOfflineClusterListsAllTags(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	playStory(t, "configured registry", "1GiB", func(s *story) {
		s.site = s.years.newSite(3, "1GiB", 0)
		s.upstream.publish(simApp, bothPlatforms, "1", "2")
		s.carry(0, simApp+":1", simApp+":2")
		for n, m := range s.site.members {
			_, list := s.site.request(http.MethodGet, "http://"+m.Addr.String()+"/v2/"+simApp+"/tags/list", nil)
			if !strings.Contains(string(list), `["1","2"]`) {
				s.t.Errorf("member %d lists %s, want the tags 1 and 2", n, list)
			}
		}
	})
}

// TestUpgradedSiteKeepsWhatItKept imports over a record that an earlier release wrote, which has no versions.
func TestUpgradedSiteKeepsWhatItKept(t *testing.T) {
	t.Parallel()
	playStory(t, "record", "1GiB", func(s *story) {
		s.upstream.publish(simApp, bothPlatforms, "1")
		late := s.write(simApp + ":1")
		current := s.upstream.publish(simApp, bothPlatforms, "1", "brought", "unknown")
		s.carry(0, simApp+":1", simApp+":brought", simApp+":unknown")

		b, err := bundle.Open(late, nil)
		s.site.must(err)
		defer b.Close()
		tag := content.Sum([]byte(b.Signer)).Hex()
		m, _ := s.site.pulls(content.ListsRegistry+"/lists", tag)
		list := map[string]any{"number": b.Site.Number + 1, "images": map[string]string{simApp + ":1": ""}, "lacks": []string{}}
		record, err := json.Marshal(map[string]any{"schema": 1, "signer": b.Signer,
			"lists":   map[string]any{"plant": list},
			"brought": map[string]content.Digest{simApp + ":1": current.top.Digest, simApp + ":brought": current.top.Digest}})
		s.site.must(err)
		m.Layers[0].Digest, m.Layers[0].Size = content.Sum(record), int64(len(record))
		manifest, err := json.Marshal(m)
		s.site.must(err)
		lists := "http://" + s.site.members[0].Addr.String() + "/v2/" + content.ListsRegistry + "/lists"
		for _, r := range []struct {
			method, path string
			body         []byte
		}{{http.MethodPost, "/blobs/uploads/?digest=" + content.Sum(record).String(), record}, {http.MethodPut, "/manifests/" + tag, manifest}} {
			if status, answer := s.site.request(r.method, lists+r.path, r.body, content.ImportHeader, "1"); status != http.StatusCreated {
				s.t.Fatalf("%s: %d %s", r.path, status, answer)
			}
		}

		s.command(0, "import --remove --yes "+late, "superseded")
		s.serves(simApp+":1", current)
		s.carry(0, simApp+":1")
		s.serves(simApp+":brought", nil)
		s.serves(simApp+":unknown", current) // the earlier release took it for pushed
	})
}
