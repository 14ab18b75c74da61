package bundle_test

import (
	"archive/tar"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/airgap/bundle"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// role is how an image came into an archive.
type role int

const (
	tagged     role = iota
	selfTagged      // sha256-HEX, after its own digest
	byDigest
	damaged  // tagged, but without a config
	referrer // of an imported image
	stray    // replaced, or simply left behind
)

const archivedRepo = "ghcr.io/org/app"

// archived is an image in an archive. Its tag is empty unless its role has one.
type archived struct {
	*origintest.Image
	role role
	tag  string
}

func (i archived) name() string {
	if i.tag == "" {
		return archivedRepo + "@" + i.Top.Digest.String()
	}
	return archivedRepo + ":" + i.tag
}

func (f tree) objects(i archived, name func(hex string) string, objects ...[]origintest.Item) {
	for _, o := range slices.Concat(objects...) {
		if i.role != damaged || o.Digest != i.Variants[0].Config.Digest {
			f[name(o.Digest.Hex())] = o.Content.Bytes()
		}
	}
}

func layoutOf(images []archived, listsReferrers bool) tree {
	f := tree{}
	var entries []any
	for _, i := range images {
		f.objects(i, func(hex string) string { return "blobs/sha256/" + hex }, i.Manifests, i.Blobs)
		if i.role < referrer {
			entries = append(entries, i.Image, object{"io.containerd.image.name": i.name()})
		} else if i.role == referrer && listsReferrers {
			entries = append(entries, i.Image, object{})
		}
	}
	return f.index(entries...)
}

func storageOf(images []archived) tree {
	const root, links = "docker/registry/v2/", "docker/registry/v2/repositories/" + archivedRepo + "/_manifests/"
	f := tree{}
	for n, i := range images {
		f.objects(i, func(hex string) string { return root + "blobs/sha256/" + hex[:2] + "/" + hex + "/data" }, i.Manifests, i.Blobs)
		for _, m := range i.Manifests {
			f[links+"revisions/sha256/"+m.Digest.Hex()+"/link"] = []byte(m.Digest.String())
		}
		for _, b := range i.Blobs {
			f[root+"repositories/"+archivedRepo+"/_layers/sha256/"+b.Digest.Hex()+"/link"] = []byte(b.Digest.String())
		}
		if i.tag != "" {
			f[links+"tags/"+i.tag+"/current/link"] = []byte(i.Top.Digest.String())
		} else if i.role == stray && n%2 == 0 { // deleted through the API, which leaves the platforms of an index
			delete(f, links+"revisions/sha256/"+i.Top.Digest.Hex()+"/link")
		} else if i.role == stray {
			f[links+"tags/"+images[0].tag+"/index/sha256/"+i.Top.Digest.Hex()+"/link"] = []byte(i.Top.Digest.String())
		}
	}
	return f
}

// archiveFormats write images as each tool does. A format has only the roles that its tool can express.
var archiveFormats = map[string]struct {
	roles []role
	write func([]archived) tree
}{
	"OCI layout":         {[]role{tagged, selfTagged, byDigest, damaged, referrer, stray}, func(all []archived) tree { return layoutOf(all, true) }},
	"cosign save":        {[]role{referrer, stray}, func(all []archived) tree { return layoutOf(all, false) }},
	"registry directory": {[]role{tagged, selfTagged, byDigest, damaged, referrer, stray}, storageOf},
	"oc-mirror": {[]role{tagged, selfTagged, referrer}, func(all []archived) tree {
		f := storageOf(all)
		for n := range 1 + len(all)%2 {
			for name, body := range layoutOf(all[:1], true) {
				f[fmt.Sprintf("working-dir/operator-catalogs/%d/catalog-image/%s", n, name)] = body
			}
		}
		return f
	}},
	"skopeo sync": {[]role{tagged, selfTagged, byDigest, damaged, stray}, func(all []archived) tree {
		f := tree{}
		for _, i := range all {
			dir := i.name() + "/"
			f.objects(i, func(hex string) string { return dir + hex }, i.Blobs)
			f.objects(i, func(hex string) string { return dir + hex + ".manifest.json" }, i.Manifests)
			f[dir+"manifest.json"] = i.Top.Content.Bytes()
			if i.role != stray {
				f[dir+"version"] = []byte("Directory Transport Version: 1.1\n")
			}
		}
		return f
	}},
	"imgpkg": {[]role{tagged, selfTagged, byDigest}, func(all []archived) tree {
		f := tree{}
		var entries []object
		for _, i := range all {
			f.objects(i, func(hex string) string { return "sha256-" + hex + ".tar.gz" }, i.Blobs)
			var images []object
			for _, v := range i.Variants {
				images = append(images, object{"Manifest": object{"Raw": string(v.Manifest.Content.Bytes())}})
			}
			kind, entry := "Image", images[0]
			if len(images) > 1 {
				kind, entry = "ImageIndex", object{"Raw": string(i.Top.Content.Bytes()), "Images": images}
			}
			entry["Refs"], entry["Tag"] = []string{archivedRepo + "@" + i.Top.Digest.String()}, i.tag
			entries = append(entries, object{kind: entry})
		}
		return f.json("manifest.json", entries)
	}},
	"docker save": {[]role{tagged, selfTagged}, func(all []archived) tree {
		f := tree{}
		var entries []object
		for _, i := range all {
			f.objects(i, func(hex string) string { return hex }, i.Blobs, i.Manifests)
			v := i.Variants[0]
			entries = append(entries, object{"Config": v.Config.Digest.Hex(), "RepoTags": []string{i.name()}, "Layers": []string{v.Layers[0].Digest.Hex()}})
		}
		return f.json("manifest.json", entries)
	}},
}

func randomImages(random *rand.Rand, roles []role, withIndexes bool) (all []archived) {
	for n := range 2 + random.IntN(6) {
		i := archived{role: tagged}
		if n > 0 {
			i.role = roles[random.IntN(len(roles))]
		}
		spec := origintest.Spec{Seed: random.Uint64(), Layers: []origintest.Layer{{Size: 64, Form: origintest.Tar}}}
		if i.role == referrer {
			spec.Subject = &all[0].Manifests[random.IntN(len(all[0].Manifests))].Descriptor
		} else if withIndexes && random.IntN(2) == 0 {
			spec.Platforms = []string{"linux/amd64", "linux/arm64"}
		}
		i.Image = origintest.Build(spec)
		i.tag = map[role]string{tagged: fmt.Sprint(n), damaged: fmt.Sprint(n), selfTagged: "sha256-" + i.Top.Digest.Hex()}[i.role]
		all = append(all, i)
	}
	return all
}

// TestEveryManifestIsAccountedFor checks that each manifest of a random archive is imported, reported under its image's name, or counted.
func TestEveryManifestIsAccountedFor(t *testing.T) {
	for name, format := range archiveFormats {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(8) {
				keepsManifests := name != "docker save"
				images := randomImages(rand.New(rand.NewPCG(seed, 0)), format.roles, keepsManifests)
				a := openTree(t, format.write(images), bundle.Names{})
				held, leftOut := map[string]bool{}, map[string]string{}
				imported := map[content.Digest]bool{}
				for _, i := range a.Held() {
					held[i.Name] = true
					for _, m := range i.Manifests {
						imported[m.Digest] = true
					}
				}
				for _, l := range a.LeftOut {
					leftOut[l.Image] = l.Error
				}
				strays := 0
				for _, i := range images {
					isMissing := keepsManifests && slices.ContainsFunc(i.Manifests, func(m origintest.Item) bool { return !imported[m.Digest] })
					switch {
					case i.role == stray:
						strays += len(i.Manifests)
					case (leftOut[i.name()] != "") != (i.role == damaged):
						t.Errorf("seed %d: want %s reported only if it is damaged (role %d), got %v", seed, i.name(), i.role, leftOut)
					case i.role != damaged && (isMissing || i.role != referrer && !held[i.name()]):
						t.Errorf("seed %d: want all of %s (role %d) imported, got %v", seed, i.name(), i.role, held)
					}
				}
				if line := leftOut[""]; (line != "" || strays > 0) && !strings.HasSuffix(line, fmt.Sprint(": ", strays)) {
					t.Errorf("seed %d: the count is %q, want %d", seed, line, strays)
				}
			}
		})
	}
}

func TestTakeoverKeepsEveryNameAndDigest(t *testing.T) {
	for seed := range uint64(16) {
		images := randomImages(rand.New(rand.NewPCG(seed, 1)), []role{tagged, byDigest, referrer, stray}, true)
		gone := origintest.Build(origintest.Spec{Seed: seed}).Top.Descriptor
		images = append(images, archived{Image: origintest.Build(origintest.Spec{Seed: 99, Subject: &gone}), role: referrer})
		f := storageOf(images)
		for _, standIn := range []string{"apps.corp", "apps", "localhost"} {
			served := map[content.Digest]bool{}
			for _, i := range openTree(t, f, bundle.Names{Base: standIn, StandIn: standIn}).Held() {
				if !strings.HasPrefix(i.Name, standIn+"/"+archivedRepo) {
					t.Errorf("seed %d: got %s, want it below %s with its whole name", seed, i.Name, standIn)
				}
				for _, m := range i.Manifests {
					served[m.Digest] = true
				}
			}
			for name, link := range f {
				if d, _ := content.ParseDigest(string(link)); strings.Contains(name, "/revisions/") && !served[d] {
					t.Errorf("seed %d: want %s imported, because the registry serves it", seed, d)
				}
			}
		}
		for _, i := range openTree(t, f, bundle.Names{Base: "old.corp", Own: "old.corp", StandIn: "apps.corp"}).Held() {
			if !strings.HasPrefix(i.Name, archivedRepo) {
				t.Errorf("seed %d: got %s, want no takeover by another hosted registry", seed, i.Name)
			}
		}
	}
}

func openTree(t *testing.T, f tree, names bundle.Names) *bundle.Foreign {
	t.Helper()
	var items []item
	for _, name := range slices.Sorted(maps.Keys(f)) {
		items = append(items, item{tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(f[name])), Mode: 0o644}, f[name]})
	}
	file := filepath.Join(t.TempDir(), "archive.tar")
	must(t, os.WriteFile(file, pack(t, items), 0o600))
	a, err := bundle.OpenForeign(t.Context(), file, names)
	must(t, err)
	t.Cleanup(func() { _ = a.Close() })
	return a
}

func TestPartsOfSplitArchivesSayHowToJoinThem(t *testing.T) {
	img := origintest.Build(origintest.Spec{Layers: []origintest.Layer{{Size: 8000, Form: origintest.Raw}}})
	dir := t.TempDir()
	layer := img.Variants[0].Layers[0].Digest.Hex()
	whole := storageOf([]archived{{img, tagged, "1"}})
	whole["working-dir/.history/1"] = nil
	names, blobs := maps.Clone(whole), tree{}
	for name, body := range whole {
		if strings.Contains(name, layer) {
			blobs[name] = body
			delete(names, name)
		}
	}
	plain := pack(t, whole.items())
	compressor, err := zstd.NewWriter(nil)
	must(t, err)
	haul := compressor.EncodeAll(plain, nil)
	const unpack = "unpack all of them into one directory"
	for name, c := range map[string]struct {
		body []byte
		want string
	}{
		"mirror_000001.tar": {pack(t, names.items()), unpack},
		"mirror_000002.tar": {pack(t, blobs.items()), unpack},
		"haul.tar.zst.001":  {haul[:len(haul)/2], "haul.tar.zst.[0-9][0-9][0-9] | tidepool import -"},
		"haul.tar.zst.002":  {haul[len(haul)/2:], "haul.tar.zst.[0-9][0-9][0-9] | tidepool import -"},
		"plain.tar.001":     {plain[:len(plain)/2+1], "plain.tar.[0-9][0-9][0-9] | tidepool import -"},
		"cut.tar.zst":       {haul[:len(haul)/2], "copy it again"},
	} {
		a, faults, err := bundle.OpenArchive(t.Context(), writeFile(t, filepath.Join(dir, name), c.body), bundle.Names{}, nil)
		if err == nil {
			must(t, a.Close())
		}
		if got := fmt.Sprint(faults, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %q", name, got, c.want)
		}
	}
	if a := openTree(t, whole, bundle.Names{}); len(a.Held()) != 1 || len(a.LeftOut) > 0 {
		t.Errorf("joined, they hold %+v and leave out %+v, want the image", a.Held(), a.LeftOut)
	}
}

func TestOnlyOneRegistryOfAnArchiveOrDirectoryIsRead(t *testing.T) {
	for name, c := range map[string]struct {
		roots []string
		want  string // the tag, which is the index of its root, or an error
	}{
		"the top":             {[]string{".snapshot/daily/", "", "backup/"}, "app:1"},
		"the only deeper one": {[]string{"var/lib/registry/"}, "app:0"},
		"several deeper ones": {[]string{".snapshot/daily/", "registry/"}, "it has 2 registries"},
	} {
		f, dir := tree{}, t.TempDir()
		for n, root := range c.roots {
			for file, body := range storageOf([]archived{{origintest.Build(origintest.Spec{Seed: uint64(n)}), tagged, fmt.Sprint(n)}}) {
				f[root+file] = body
				writeFile(t, filepath.Join(dir, root+file), body)
			}
		}
		for _, source := range []string{dir, writeFile(t, filepath.Join(t.TempDir(), "registry.tar"), pack(t, f.items()))} {
			a, err := bundle.OpenForeign(t.Context(), source, bundle.Names{})
			if err != nil {
				if !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s: got %v, want %s", name, err, c.want)
				}
				continue
			}
			if held := a.Held(); len(held) != 1 || !strings.HasSuffix(held[0].Name, c.want) || len(a.LeftOut) > 0 {
				t.Errorf("%s: got %+v without %v, want only %s", name, held, a.LeftOut, c.want)
			}
			must(t, a.Close())
		}
	}
}
