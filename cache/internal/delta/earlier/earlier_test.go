package earlier

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/manifest"
)

func digest(name string) content.Digest { return content.Sum([]byte(name)) }

// layers reads "name:size name:size".
func layers(text string) (all []content.Desc) {
	for layer := range strings.FieldsSeq(text) {
		name, size, _ := strings.Cut(layer, ":")
		d := content.Desc{Digest: digest(name), Size: 100}
		_, _ = fmt.Sscan(size, &d.Size)
		all = append(all, d)
	}
	return all
}

func digests(text string) (all []content.Digest) {
	for _, l := range layers(text) {
		all = append(all, l.Digest)
	}
	return all
}

func TestOldLayers(t *testing.T) {
	for _, c := range []struct{ why, image, earlier, want string }{
		{"the same position", "a new c", "x y z", "y"},
		{"another size", "a new:200 c", "x y z", "x y z"},
		{"another number of layers", "base a new", "base y", "y"},
		{"only added", "base new", "base", ""},
		{"too large to read", "a new", "x:900 y:20 z", "y z"},
		{"eight, by their sizes", "new", "a:1 b c d e f g h i", "b c d e f g h i"},
		{"twice in the image", "a new", "x x y", "x y"},
		{"not in the image", "a b", "x y", ""},
	} {
		if got := OldLayers(digest("new"), layers(c.image), layers(c.earlier)); !slices.Equal(got, digests(c.want)) {
			t.Errorf("%s: %d layers, want %s", c.why, len(got), c.want)
		}
	}
}

// pulled is a repository from which images of one layer are pulled in order.
type pulled struct {
	Repository
	documents map[content.Digest]*manifest.Document
	history   map[string][]content.Digest
}

func newPulled() *pulled {
	p := &pulled{documents: map[content.Digest]*manifest.Document{}, history: map[string][]content.Digest{}}
	p.Seen, p.Tags = map[content.Digest]time.Time{}, map[string]content.Digest{}
	p.History = func(tag string) []content.Digest { return p.history[tag] }
	p.Manifest = func(d content.Digest) *manifest.Document { return p.documents[d] }
	p.Parents = func(d content.Digest) (all []content.Digest) {
		for parent, doc := range p.documents {
			if slices.ContainsFunc(doc.Children, func(c manifest.Child) bool { return c.Digest == d }) {
				all = append(all, parent)
			}
		}
		return all
	}
	return p
}

func (p *pulled) add(data string, children ...manifest.Child) content.Digest {
	d := digest(data)
	p.documents[d], p.Seen[d] = &manifest.Document{Data: []byte(data), Children: children}, time.Unix(int64(len(p.Seen)), 0)
	return d
}

func imageOf(layer string) string {
	return fmt.Sprintf(`{"layers": [{"digest": %q, "size": 100}]}`, digest(layer))
}

// pull takes "tag=layer", or "tag=layer,layer" for an index of amd64 and arm64. Without a tag it is pulled by digest.
func (p *pulled) pull(text string) {
	tag, names, _ := strings.Cut(text, "=")
	var top content.Digest
	var entries []string
	var images []manifest.Child
	for i, name := range strings.Split(names, ",") {
		top = p.add(imageOf(name), manifest.Child{Digest: digest(name), Size: 100, Layer: true})
		entries = append(entries, fmt.Sprintf(`{"digest": %q, "platform": {"os": "linux", "architecture": %q}}`, top, []string{"amd64", "arm64"}[i]))
		images = append(images, manifest.Child{Kind: content.KindManifest, Digest: top})
	}
	if len(images) > 1 {
		top = p.add(`{"manifests": [`+strings.Join(entries, ",")+`]}`, images...)
	}
	if tag != "" {
		p.Tags[tag], p.history[tag] = top, append([]content.Digest{top}, p.history[tag]...)
	}
}

func TestEarlierImages(t *testing.T) {
	for _, c := range []struct{ why, pulls, want string }{
		{"the tag has moved", "latest=a latest=b other=c latest=new", "b a c"},
		{"the nearest earlier version", "1.9=a 1.2=b 2.0=c 1.10=new", "a b c"},
		{"the same variant", "3.11-slim=a 3.12-alpine=b 3.12-slim=new", "a b"},
		{"versions of different lengths", "v1.3.9=a v1.3=b v1.4=new", "a b"},
		{"by digest: the most recent", "=a 1=b =c =d =new", "d c b a"},
		{"the same platform", "1=a,b 1=c,d 1=new,e", "c a"},
		{"the same platform, by digest", "=a,b =c,new", "b"},
		{"the first image", "1=new", ""},
		{"in no image", "1=a 2=b", ""},
	} {
		p := newPulled()
		for pull := range strings.FieldsSeq(c.pulls) {
			p.pull(pull)
		}
		if got := slices.Concat(p.For(digest("new")).Offers...); !slices.Equal(got, digests(c.want)) {
			t.Errorf("%s: got %v, want %s", c.why, got, c.want)
		}
	}
}

// Anybody may have a manifest in another repository that names the layer.
func TestOtherRepositoriesDoNotCount(t *testing.T) {
	p := newPulled()
	p.pull("1=a")
	p.pull("=new")
	delete(p.Seen, digest(imageOf("new")))
	if e := p.For(digest("new")); len(e.Offers) > 0 {
		t.Errorf("%+v", e)
	}
}

func TestEvidenceRanksLayers(t *testing.T) {
	image := func(home, config string, layers ...content.Desc) Image {
		m := Image{Home: home, Layers: layers}
		m.ReadConfig([]byte(config))
		return m
	}
	layer := func(name string, size int64) content.Desc { return content.Desc{Digest: digest(name), Size: size} }
	steps := func(platform, first, second string) string {
		return fmt.Sprintf(`{"os": "linux", "architecture": %q, "history": [{"created_by": %q}, {"empty_layer": true}, {"created_by": %q}]}`,
			platform, first, second)
	}
	base := layer("base", 5000)
	next := image("", steps("amd64", "ADD file:1a2b", "RUN npm ci # v1.4"), base, layer("new", 1000))
	for why, c := range map[string]struct {
		candidates []Image
		want       string
	}{
		"the nearer size":   {[]Image{image("", "", layer("x", 5000), layer("a", 1400)), image("", "", layer("x", 5000), layer("b", 1010))}, "b"},
		"the shared layers": {[]Image{image("r/a", "", layer("x", 900_000), layer("a", 1000)), image("r/b", "", base, layer("b", 1000))}, "b"},
		"the same step": {[]Image{image("r/a", steps("amd64", "ADD", "RUN pip install"), base, layer("a", 1000)),
			image("r/b", steps("amd64", "ADD", "RUN npm ci # v1.3"), base, layer("b", 1100))}, "b"},
		"another platform":                   {[]Image{image("r/a", steps("arm64", "ADD", "RUN npm ci # v1.3"), base, layer("a", 1000))}, ""},
		"another size in another repository": {[]Image{image("r/a", "", base, layer("a", 1400))}, ""},
		"zstd is no base for gzip":           {[]Image{image("r/a", "", base, content.Desc{Digest: digest("a"), Size: 1000, MediaType: "tar+zstd"})}, ""},
	} {
		var got []content.Digest
		if e := Offers(digest("new"), next, c.candidates); len(e.Offers) > 0 {
			got = e.Offers[0]
		}
		if !slices.Equal(got, digests(c.want)) {
			t.Errorf("%s: got %v, want %q", why, got, c.want)
		}
	}
}
