package hosted

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

func open(t *testing.T, dir string) *Pins {
	t.Helper()
	d, err := disk.OpenStore(dir, 1<<30, disk.OS{}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return load(d, Options{Now: time.Now}, 0)
}

// randomPin returns one of a few hundred pins, so that many have the same name or the same content.
func randomPin(r *rand.Rand, at time.Time) Pin {
	repo := content.Ref{Registry: fmt.Sprintf("r%d.corp", r.IntN(2)), Repo: fmt.Sprintf("team/app%d", r.IntN(4)), Kind: content.KindManifest}
	some := func(kind content.Kind) Part {
		ref := repo.At(content.Sum([]byte{byte(r.IntN(12)), byte(kind)}))
		ref.Kind = kind
		return Part{Ref: ref, Digest: ref.Digest, Size: 7}
	}
	manifest := some(content.KindManifest)
	manifest.MediaType = "application/vnd.oci.image.manifest.v1+json"
	p := Pin{Ref: repo.At(manifest.Digest), Owner: PushOwner, At: at, Parts: []Part{manifest, some(content.KindBlob)}}
	switch r.IntN(4) {
	case 0:
		p.Owner, p.Unused = UnusedOwner, Replaced
	case 1:
		p.Subject = some(content.KindManifest).Digest
	default:
		p.Ref = repo
		p.Ref.Tag = fmt.Sprintf("v%d", r.IntN(5))
		p.Parts = slices.Insert(p.Parts, 0, Part{Ref: p.Ref, Desc: manifest.Desc, AsOf: at})
	}
	return p
}

// model answers the same questions by looking at all pins.
type model map[string]Pin

func (m model) having(ref content.Ref) (names []string) {
	for key, p := range m {
		if slices.ContainsFunc(p.Parts, func(x Part) bool { return x.Content() == ref }) {
			names = append(names, key)
		}
	}
	return names
}

func keyOf(p Pin) string { return p.Owner + " " + p.Ref.String() }

func same[T cmp.Ordered](a, b []T) bool {
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(slices.Compact(a), slices.Compact(b))
}

func keysOf(pins []Pin) (names []string) {
	for _, p := range pins {
		names = append(names, keyOf(p))
	}
	return names
}

// TestIndex adds and removes pins at random, and compares the answers of the index with those of a model. It starts again in
// between, with the saved index and without it.
func TestIndex(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	r, dir := rand.New(rand.NewPCG(1, 2)), t.TempDir()
	m, now := model{}, time.Now().Truncate(0)
	s := open(t, dir)
	for step := range 600 {
		now = now.Add(time.Millisecond)
		p := randomPin(r, now)
		if old, ok := m[keyOf(p)]; ok && r.IntN(2) == 0 {
			s.Drop(old)
			delete(m, keyOf(p))
		} else if _, err := s.Put(t.Context(), p); err != nil {
			t.Fatal(err)
		} else {
			m[keyOf(p)] = p
		}
		if step%150 == 149 {
			s.Save(step%300 == 299)
			if err := s.disk.Close(); err != nil {
				t.Fatal(err)
			}
			s = open(t, dir)
			compareEarly(t, s, m)
		}
		compare(t, s, m, p)
		if t.Failed() {
			t.Fatalf("after %d steps", step+1)
		}
	}
}

func compare(t *testing.T, s *Pins, m model, about Pin) {
	t.Helper()
	if len(s.All()) != len(m) {
		t.Errorf("%d pins, want %d", len(s.All()), len(m))
	}
	for key, want := range m {
		if got, ok := s.Find(want.Owner, want.Ref); !ok || !got.At.Equal(want.At) || keyOf(got) != key || got.Unused != want.Unused ||
			!reflect.DeepEqual(got.Digests(), want.Digests()) || got.Manifest() != want.Manifest() || len(got.Contents()) != len(want.Contents()) {
			t.Errorf("found %+v, want %+v", got, want)
		}
	}
	var tags, repos, referrers []string
	for key, p := range m {
		if p.Owner != PushOwner {
			continue
		}
		if p.Ref.Registry == about.Ref.Registry {
			repos = append(repos, p.Ref.Repo)
			if p.Ref.Repo == about.Ref.Repo {
				if p.Ref.Tag != "" {
					tags = append(tags, p.Ref.Tag)
				}
				if p.Subject == about.Manifest() {
					referrers = append(referrers, key)
				}
			}
		}
	}
	pushed := slices.DeleteFunc(slices.Collect(maps.Keys(m)), func(key string) bool { return m[key].Owner != PushOwner })
	if got := keysOf(s.Of(PushOwner)); !same(got, pushed) {
		t.Errorf("pushed: %v, want %v", got, pushed)
	}
	manifest := about.Ref.At(about.Manifest())
	if got := s.Tags(about.Ref, "", -1); !slices.IsSorted(got) || !same(got, tags) {
		t.Errorf("tags %v, want %v", got, tags)
	}
	if got := s.Repositories(about.Ref.Registry, "", -1); !slices.IsSorted(got) || !same(got, repos) {
		t.Errorf("repositories %v, want %v", got, repos)
	}
	if got := keysOf(s.Referrers(manifest)); !same(got, referrers) {
		t.Errorf("referrers %v, want %v", got, referrers)
	}
	for _, x := range about.Contents() {
		having := m.having(x.Ref)
		if got := keysOf(s.Holds(x.Ref)); !same(got, having) || s.Has(x.Ref) != (len(having) > 0) {
			t.Errorf("%s is in %v, want %v", x.Ref, got, having)
		}
		var needed time.Time
		unused := true
		for _, key := range having {
			needed, unused = system.Later(needed, m[key].At), unused && m[key].Owner == UnusedOwner
		}
		if last, used := s.LastNeeded(x.Ref); used == unused || unused && !last.Equal(needed) {
			t.Errorf("%s was needed at %v (used: %v), want %v", x.Ref, last, used, needed)
		}
	}
}

// compareEarly compares the answers from the saved index, which may be old, with those of the index in memory.
func compareEarly(t *testing.T, s *Pins, m model) {
	t.Helper()
	s.Wait()
	files, err := s.files()
	if err != nil {
		t.Fatal(err)
	}
	known, e := s.readSaved(), &Pins{disk: s.disk}
	e.answerEarly(known, known.match(files))
	e.notEmpty.Store(true)
	for _, p := range m {
		other := p.Ref
		other.Registry = "other.corp"
		for _, ref := range []content.Ref{p.Ref, p.Ref.At(p.Manifest()), other} {
			for _, owner := range []string{PushOwner, UnusedOwner} {
				got, ok := e.Find(owner, ref)
				want, was := s.Find(owner, ref)
				if ok != was || !got.At.Equal(want.At) || !reflect.DeepEqual(got.Digests(), want.Digests()) {
					t.Errorf("early: %s %s is %+v, want %+v", owner, ref, got, want)
				}
			}
			got, ok := e.Name(ref)
			if want, was := s.Name(ref); ok != was || got.Digest != want.Digest || !got.AsOf.Equal(want.AsOf) {
				t.Errorf("early: %s is %+v, want %+v", ref, got, want)
			}
		}
		for _, x := range append(p.Contents(), Part{Ref: p.Ref.At(content.Sum([]byte("never pushed")))}) {
			last, used := e.LastNeeded(x.Ref)
			if wantLast, wantUsed := s.LastNeeded(x.Ref); used != wantUsed || !used && !last.Equal(wantLast) || e.Has(x.Ref) != s.Has(x.Ref) {
				t.Errorf("early: %s was needed at %v (used: %v), want %v (%v)", x.Ref, last, used, wantLast, wantUsed)
			}
		}
	}
}

// TestPages checks that pages of tags and repositories begin after the last one and have no more than was asked for.
func TestPages(t *testing.T) {
	s := open(t, t.TempDir())
	for i := range 30 {
		p := randomPin(rand.New(rand.NewPCG(0, 0)), time.Now())
		p.Ref = content.Ref{Registry: "apps.corp", Repo: fmt.Sprintf("app%d", i%3), Kind: content.KindManifest, Tag: fmt.Sprintf("v%02d", i)}
		p.Owner, p.Subject, p.Parts = PushOwner, content.Digest{}, []Part{{Ref: p.Ref, Digest: content.Sum([]byte{byte(i)})}}
		if _, err := s.Put(t.Context(), p); err != nil {
			t.Fatal(err)
		}
	}
	repo := content.Ref{Registry: "apps.corp", Repo: "app1"}
	if got := s.Tags(repo, "v04", 3); !slices.Equal(got, []string{"v07", "v10", "v13"}) {
		t.Errorf("tags %v", got)
	}
	if got := s.Tags(repo, "v27", 3); !slices.Equal(got, []string{"v28"}) {
		t.Errorf("the last tags are %v", got)
	}
	if got := s.Repositories("apps.corp", "app0", 1); !slices.Equal(got, []string{"app1"}) {
		t.Errorf("repositories %v", got)
	}
	if got := s.Repositories("apps", "", -1); len(got) != 0 {
		t.Errorf("another registry has %v", got)
	}
}

// TestSavedIndex checks that a pin whose file has changed since the index was saved is read from its file, and that a damaged
// index does no harm.
func TestSavedIndex(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	p := randomPin(rand.New(rand.NewPCG(3, 3)), time.Now())
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	s.Save(true)
	saved := s.readSaved()
	if saved.len() != 1 {
		t.Fatalf("%d pins are saved", saved.len())
	}
	b, err := s.disk.ReadFile(s.disk.In(savedName), maxSaved)
	if err != nil {
		t.Fatal(err)
	}
	for n := range b {
		damaged := slices.Clone(b)
		damaged[n] ^= 1
		if err := s.disk.ReplaceFile(s.disk.In(savedName), damaged); err != nil {
			t.Fatal(err)
		}
		if s.readSaved().len() != 0 {
			t.Fatalf("an index with a wrong byte %d is used", n)
		}
		if n > 40 {
			break
		}
	}
	if err := s.disk.Close(); err != nil {
		t.Fatal(err)
	}
	if again := open(t, dir); len(again.All()) != 1 {
		t.Errorf("%d pins, from %s", len(again.All()), filepath.Base(dir))
	}
}

// TestRemovals checks that copies of a removed pin are refused, also after a start and after a write that was cut off.
func TestRemovals(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	now := time.Now()
	var p Pin
	for r := rand.New(rand.NewPCG(5, 5)); p.Ref.Tag == ""; {
		p = randomPin(r, now)
	}
	byDigest := p
	byDigest.Ref.Tag += "-too"
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if was, err := s.UnpinOlder(PushOwner, p.Ref, now); !was || err != nil {
		t.Fatal(was, err)
	}
	if _, err := s.UnpinOlder(PushOwner, byDigest.Ref.At(p.Manifest()), now); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(s.disk.In("pins/removed"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("17345\tpush"); err != nil {
		t.Fatal(err)
	}
	_ = f.Close()
	for range 2 {
		for _, copied := range []Pin{p, byDigest} {
			if _, err := s.Put(t.Context(), copied); err != ErrRemoved {
				t.Errorf("%s comes back: %v", copied.Ref, err)
			}
		}
		if err := s.disk.Close(); err != nil {
			t.Fatal(err)
		}
		s = open(t, dir)
	}
	p.At = now.Add(time.Second)
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Errorf("a new push is refused: %v", err)
	}
}

// TestSameHash checks that a pin with the hash of a question is no answer to it.
func TestSameHash(t *testing.T) {
	s := open(t, t.TempDir())
	p := randomPin(rand.New(rand.NewPCG(3, 3)), time.Now())
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	blob := p.Ref.Blob(content.Sum([]byte("never pushed")))
	all := s.of(p.Owner)
	s.index.keys.ReplaceOrInsert(s.index.item(keyOfContent(blob), p.Ref, all[0]))
	if s.Has(blob) || len(s.Copies(blob.Digest, 1, func(string) bool { return true })) > 0 {
		t.Errorf("%s is found", blob)
	}
}

// deletedImages returns pins with n deleted images that have the same layer, the newest in the middle.
func deletedImages(n int) (s *Pins, layer content.Ref, newest time.Time) {
	s = &Pins{index: newIndex(), loaded: make(chan struct{})}
	close(s.loaded)
	s.notEmpty.Store(true)
	layer = repo.Blob(content.Sum([]byte("layer")))
	for i := range n {
		p := Pin{Ref: repo.At(content.Sum(fmt.Append(nil, i))), Owner: UnusedOwner, Unused: Deleted, At: time.Unix(int64(min(i, n-i)), 0)}
		newest = system.Later(newest, p.At)
		p.Parts = []Part{{Ref: p.Ref, Digest: p.Ref.Digest}, {Ref: layer, Digest: layer.Digest}}
		s.index.set(newStored(p))
	}
	return s, layer, newest
}

// TestLastNeededOfMany checks that the pin that needed content last is found without a look at the others. Some have the same time.
func TestLastNeededOfMany(t *testing.T) {
	const n = 1001
	s, layer, newest := deletedImages(n)
	if last, used := s.LastNeeded(layer); !last.Equal(newest) || used {
		t.Errorf("%v, want %v (used: %v)", last, newest, used)
	}
	var all []*stored
	s.in(layer, keyOfContent(layer), func(p *stored) bool { all = append(all, p); return true })
	if len(all) != n || !slices.IsSortedFunc(all, func(a, b *stored) int { return b.At.Compare(a.At) }) {
		t.Errorf("%d pins, want %d, the newest first", len(all), n)
	}
	for _, p := range all {
		s.index.remove(p.Pin)
	}
	if s.index.keys.Len() > 0 {
		t.Errorf("%d keys are left", s.index.keys.Len())
	}
}

func BenchmarkLastNeeded(b *testing.B) {
	s, layer, _ := deletedImages(10_000)
	for b.Loop() {
		s.LastNeeded(layer)
	}
}

// TestCopiedFile checks that a copy that somebody made of a pin's file does not replace the pin.
func TestCopiedFile(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	p := randomPin(rand.New(rand.NewPCG(3, 3)), time.Now())
	if _, err := s.Put(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	s.Save(true)
	name, _ := strings.CutSuffix(s.path(p), pinSuffix)
	if err := os.WriteFile(name+"_old"+pinSuffix, []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.disk.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(t, dir)
	if _, ok := again.Find(p.Owner, p.Ref); !ok {
		t.Error("the pin is gone")
	}
}

// TestOldCopy checks that a copy of what was replaced is refused, and that what is set now is not, even if the clock was set back.
func TestOldCopy(t *testing.T) {
	s := newSite(t)
	s.push(tagged("1"), "one")
	old, _ := s.Pushed(tagged("1"))
	s.clock = s.clock.Add(-time.Hour)
	two := s.push(tagged("1"), "two")
	if err := s.Pin(t.Context(), old.Pin); !errors.Is(err, ErrRemoved) {
		t.Errorf("an old copy: %v", err)
	}
	for range 2 {
		if now, ok := s.Pushed(tagged("1")); !ok || now.Manifest() != two || !now.At.After(old.At) {
			t.Errorf("the tag is %+v", now)
		}
		s.restart()
	}
}

// TestPullWhileLoading checks that the pull of an image that is kept longer does not wait until all pins are in memory.
func TestPullWhileLoading(t *testing.T) {
	s := newSite(t)
	one := repo.At(s.push(tagged("1"), "one"))
	s.push(tagged("1"), "two")
	s.clock = s.clock.Add(5 * time.Hour)
	s.Save(true)
	files, err := s.files()
	if err != nil {
		t.Fatal(err)
	}
	known := s.readSaved()
	s.answerEarly(known, known.match(files))
	s.loaded = make(chan struct{}) // never closed
	if last, used := s.LastNeeded(one); last.IsZero() || used {
		t.Fatalf("the replaced image was needed at %v (used: %v)", last, used)
	}
	s.KeepPulled(t.Context(), one)
}
