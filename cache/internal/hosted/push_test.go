package hosted

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
)

// TestPushNeedsItsParts checks that a manifest is stored only with everything that it needs.
func TestPushNeedsItsParts(t *testing.T) {
	s, layer := newSite(t), []byte("a layer")
	p := Push{Ref: tagged("1"), Data: image(layer)}
	var missing *MissingError
	if _, err := s.Push(t.Context(), p); !errors.As(err, &missing) || !slices.Equal(missing.Digests, []content.Digest{content.Sum(layer)}) {
		t.Errorf("without its layer: %v", err)
	}
	if _, known := s.Pushed(p.Ref); known || len(s.tags) > 0 {
		t.Error("a manifest without its layer is stored")
	}
	s.upload(layer)
	pushed, err := s.Push(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	s.restart()
	m, ok := s.Pushed(p.Ref)
	if !ok || m.Manifest() != pushed.Digest || m.Ref != p.Ref || len(m.Contents()) != 2 || s.tags[p.Ref] != pushed.Digest {
		t.Errorf("after a restart, the tag is %+v", m)
	}
	other := p
	other.Ref.Repo = "team/other"
	if _, err := s.Push(t.Context(), other); !errors.As(err, &missing) {
		t.Errorf("the layer of another repository is used: %v", err)
	}
	other.Sparse = true
	if _, err := s.Push(t.Context(), other); err != nil {
		t.Errorf("an image that may lack blobs: %v", err)
	}
}

// TestImmutableTag checks that a tag can be pushed again with the same image only, and not be deleted.
func TestImmutableTag(t *testing.T) {
	s := newSite(t)
	s.rule = PushRule{Name: "a rule", Immutable: true}
	first := s.push(tagged("1"), "one")
	s.push(tagged("1"), "one")
	s.upload([]byte("two"))
	var refused *ImmutableError
	if _, err := s.Push(t.Context(), Push{Ref: tagged("1"), Data: image([]byte("two"))}); !errors.As(err, &refused) || refused.Rule != "a rule" {
		t.Errorf("the tag is moved: %v", err)
	}
	for _, ref := range []content.Ref{tagged("1"), repo.At(first)} {
		if err := s.DeletePushed(t.Context(), ref); !errors.As(err, &refused) {
			t.Errorf("%s is deleted: %v", ref, err)
		}
	}
	if m, ok := s.Pushed(tagged("1")); !ok || m.Manifest() != first {
		t.Errorf("the tag is %+v", m)
	}
}

// TestDeleteAndPushAgain checks that a deleted image does not come back from another member, and can be pushed again, even if the
// clock was set back.
func TestDeleteAndPushAgain(t *testing.T) {
	s := newSite(t)
	d := s.push(tagged("1"), "one")
	copied, _ := s.Pushed(tagged("1"))
	s.clock = s.clock.Add(time.Hour)
	if err := s.DeletePushed(t.Context(), repo.At(d)); err != nil {
		t.Fatal(err)
	}
	if _, ok := s.Pushed(tagged("1")); ok || s.Has(repo.At(d)) || !slices.Equal(s.unpushed, []content.Ref{tagged("1")}) {
		t.Errorf("the image is still there: %v; deleted: %v", ok, s.unpushed)
	}
	if err := s.Pin(t.Context(), copied.Pin); !errors.Is(err, ErrRemoved) {
		t.Errorf("a copy of another member: %v", err)
	}
	if err := s.DeletePushed(t.Context(), tagged("1")); !errors.Is(err, content.ErrNotFound) {
		t.Errorf("a second deletion: %v", err)
	}
	s.clock = s.clock.Add(-2 * time.Hour)
	s.push(tagged("1"), "one")
	if m, ok := s.Pushed(tagged("1")); !ok || m.Manifest() != d {
		t.Errorf("pushed again, the tag is %+v", m)
	}
}

func texts(digests []content.Digest) (all []string) {
	for _, d := range digests {
		all = append(all, d.String())
	}
	return all
}

// TestCleanUp checks which unused content goes first, and with it what belongs to it.
func TestCleanUp(t *testing.T) {
	s := newSite(t)
	waiting := s.upload([]byte("no manifest needs this"))
	replaced, deleted := s.push(tagged("1"), "one"), s.push(tagged("2"), "two")
	signature := s.push(tagged(content.AttachedTags(deleted)[0]), "a signature")
	current := s.push(tagged("1"), "three")
	if err := s.DeletePushed(t.Context(), tagged("2")); err != nil {
		t.Fatal(err)
	}
	layer := func(text string) content.Digest { return content.Sum([]byte(text)) }
	for _, x := range []struct {
		after      time.Duration
		gone, stay []content.Digest
	}{
		{30 * time.Minute, nil, []content.Digest{replaced, deleted, signature, current}},
		{2 * time.Hour, []content.Digest{waiting}, []content.Digest{replaced, deleted, signature, current}},
		{6 * time.Hour, []content.Digest{deleted, layer("two"), signature, layer("a signature")}, []content.Digest{replaced, current}},
		{11 * time.Hour, []content.Digest{replaced, layer("one")}, []content.Digest{current}},
	} {
		s.clock = time.Unix(1_700_000_000, 0).Add(x.after)
		s.deleted = nil
		s.carryOut(t.Context(), s.makePlan(t.Context(), 0))
		if !same(texts(s.deleted), texts(x.gone)) {
			t.Errorf("after %v, %v are deleted, want %v", x.after, s.deleted, x.gone)
		}
		for _, d := range x.stay {
			if !s.Has(repo.At(d)) {
				t.Errorf("after %v, %s is gone", x.after, d)
			}
		}
	}
}

// TestDeletedContentMakesRoom checks that a push to a full disk takes the space of deleted content, the oldest first.
func TestDeletedContentMakesRoom(t *testing.T) {
	s, third := newSite(t), string(make([]byte, budget/3))
	var images []content.Digest
	for _, tag := range []string{"1", "2"} {
		s.clock = s.clock.Add(time.Minute)
		images = append(images, s.push(tagged(tag), tag+third))
		if err := s.DeletePushed(t.Context(), tagged(tag)); err != nil {
			t.Fatal(err)
		}
	}
	s.push(tagged("3"), "3"+third)
	if s.Has(repo.At(images[0])) || !s.Has(repo.At(images[1])) {
		t.Errorf("the older deleted image is kept: %v, the newer one: %v", s.Has(repo.At(images[0])), s.Has(repo.At(images[1])))
	}
}

// TestPushOver moves a tag only if it stands for what the client has read.
func TestPushOver(t *testing.T) {
	s := newSite(t)
	for _, layer := range []string{"one", "two", "three"} {
		s.upload([]byte(layer))
	}
	move := func(layer string, over content.Digest) error {
		_, err := s.Push(t.Context(), Push{Ref: tagged("1"), Data: image([]byte(layer)), Over: &over})
		return err
	}
	one, two := content.Sum(image([]byte("one"))), content.Sum(image([]byte("two")))
	for _, c := range []struct {
		layer string
		over  content.Digest
		want  error
	}{
		{"one", content.Digest{}, nil},
		{"two", content.Digest{}, content.ErrChanged},
		{"two", two, content.ErrChanged},
		{"two", one, nil},
		{"two", one, nil}, // the first answer was lost
		{"three", one, content.ErrChanged},
	} {
		if err := move(c.layer, c.over); !errors.Is(err, c.want) {
			t.Errorf("%s over %s: %v", c.layer, c.over, err)
		}
	}
	if m, ok := s.Pushed(tagged("1")); !ok || m.Manifest() != two {
		t.Errorf("the tag is %+v", m)
	}
}

// TestPushOfDeletedOnFullDisk deletes an image, fills the disk and pushes the manifest again: a client does not send a layer that is
// still there. Space for the manifest must not come from that layer.
func TestPushOfDeletedOnFullDisk(t *testing.T) {
	s, layer := newSite(t), strings.Repeat("layer", 200_000)
	s.push(tagged("1"), layer)
	if err := s.DeletePushed(t.Context(), tagged("1")); err != nil {
		t.Fatal(err)
	}
	free := s.disk.Sums().Budget - s.disk.Sums().Used
	s.upload(make([]byte, free))
	p := Push{Ref: tagged("2"), Data: image([]byte(layer))}
	if _, err := s.Push(t.Context(), p); !errors.Is(err, content.ErrNoRoom) || s.IsPushed(p.Ref) {
		t.Errorf("%v, layer stored: %t", err, s.disk.Holds(content.Sum([]byte(layer))))
	}
}
