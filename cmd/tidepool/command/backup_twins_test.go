package command

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestRestoredSiteEqualsItsTwin makes random pushes and decisions, and then restores a backup to an empty site, or replaces all disks in front
// of a bucket.
func TestRestoredSiteEqualsItsTwin(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, seed := range tunetest.Seeds(t, 4, 0, 1) {
		for _, members := range []int{1, 3} {
			for _, from := range []string{"backup", "bucket"} {
				t.Run(fmt.Sprintf("%s,members=%d,seed=%d", from, members, seed), func(t *testing.T) {
					t.Parallel()
					compareWithTwin(t, int(seed), members, from == "bucket")
				})
			}
		}
	}
}

func compareWithTwin(t *testing.T, seed, members int, hasBucket bool) {
	clock := newCalendar()
	objects := newMemoryBucket(t, clock.now)
	configOf := func(b *memoryBucket) string {
		switch {
		case !hasBucket:
			return ""
		case members == 1:
			return b.config("one") // its port changes
		}
		return b.config("")
	}
	h := &siteHistory{Rand: rand.New(rand.NewPCG(uint64(seed), uint64(members))), hub: origintest.New(), laterHub: origintest.New()}
	twin := startRetaining(t, clock, members, h.hub, configOf(objects))
	h.live(twin)
	awaitRetention(0, twin)
	older := twin.export("--backup")
	h.live(twin)
	awaitRetention(2, twin)

	site := startRetaining(t, clock, members, h.laterHub, configOf(objects.clone(t)))
	if hasBucket {
		site.awaitRecovery()
	} else {
		site.run("import", "--decisions", twin.export("--backup"))
	}
	names := h.names(twin)
	restored := site.answers(names)
	for name, want := range twin.answers(names) {
		if restored[name] != want {
			t.Errorf("after the restore, %s: got %s, want %s", name, restored[name], want)
		}
	}

	for range 4 {
		h.push(twin, site)
	}
	awaitRetention(0, twin, site) // in a bucket, the period of a replaced image starts when a run finds it
	awaitRetention(30, twin, site)
	names = h.names(twin)
	before := twin.answers(names)
	wantNothingLost(t, "a month after the restore", before, site.answers(names))

	twin.run("import", "--decisions", older)
	awaitRetention(2, twin)
	wantNothingLost(t, "after an older backup", before, twin.answers(names))
}

func wantNothingLost(t *testing.T, when string, before, after map[pulledName]string) {
	t.Helper()
	for name, want := range before {
		hasFallbackNow := want == "403" && after[name] != "404" && content.ValidTag(name.reference) // to an image that the twin has collected
		if after[name] != want && want != "404" && !hasFallbackNow {
			t.Errorf("%s, %s: got %s, want %s", when, name, after[name], want)
		}
	}
}

type pulledName struct{ repo, reference string }

// answers returns what pulls get, and what the site says about its decisions.
func (s *retaining) answers(names []pulledName) map[pulledName]string {
	all := map[pulledName]string{{"decisions", "recalls"}: s.run("recall")}
	for _, name := range names {
		all[name] = s.pulled(name.repo, name.reference)
	}
	var pinned []string
	for word := range strings.FieldsSeq(s.run("pin")) {
		if strings.HasPrefix(word, "docker.io/") {
			pinned = append(pinned, word)
		}
	}
	all[pulledName{"decisions", "pins"}] = fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(pinned))))
	return all
}

// siteHistory makes random changes, and remembers their names.
type siteHistory struct {
	*rand.Rand
	hub      *origintest.Origin
	laterHub *origintest.Origin // has lost the pinned and rolled-back images
	images   int

	tags, digests, listed        []pulledName
	pinned, rolledBack, recalled []string
}

// live makes each kind of change at least once, in random order.
func (h *siteHistory) live(s *retaining) {
	push := func(s *retaining) { h.push(s) }
	changes := slices.Concat(slices.Repeat([]func(*retaining){push}, 12),
		slices.Repeat([]func(*retaining){h.deleteTag, h.pin, h.rollBack, h.recall, h.list, h.undo}, 2))
	push(s)
	for _, i := range h.Perm(len(changes)) {
		changes[i](s)
	}
}

func (h *siteHistory) spec() origintest.Spec {
	h.images++
	spec := tinySpec(h.images)
	if h.IntN(4) == 0 {
		spec.Platforms = []string{"linux/amd64", "linux/arm64"}
	}
	return spec
}

func (h *siteHistory) push(sites ...*retaining) {
	img := origintest.Build(h.spec())
	repo := []string{byCount, byAge}[h.IntN(2)]
	commit := img.Top.Digest.Hex()[:7] // so that the names say nothing about the order
	tag := []string{commit, commit, commit, "latest", "latest", ""}[h.IntN(6)]
	for _, s := range sites {
		s.push(repo, tag, img)
	}
	h.digests = append(h.digests, pulledName{repo, img.Top.Digest.String()})
	h.tags = append(h.tags, pulledName{repo, cmp.Or(tag, "never-pushed")})
}

func (h *siteHistory) recent(names []pulledName) pulledName {
	return names[len(names)-1-h.IntN(min(4, len(names)))]
}

func (h *siteHistory) deleteTag(s *retaining) {
	tag := h.recent(h.tags)
	s.request(http.MethodDelete, s.url(tag.repo, "manifests/"+tag.reference), nil) // it may be gone already
}

func (h *siteHistory) pin(s *retaining) {
	tag := fmt.Sprint("pinned-", h.images)
	h.hub.PutImage(repo, tag, h.spec())
	s.run("pin", "app:"+tag)
	h.pinned = append(h.pinned, tag)
}

func (h *siteHistory) rollBack(s *retaining) {
	tag := fmt.Sprint("moved-", h.images)
	good := h.hub.PutImage(repo, tag, h.spec())
	s.wantImage(repo, tag, good)
	bad := h.spec()
	h.hub.PutImage(repo, tag, bad)
	h.laterHub.PutImage(repo, tag, bad)
	s.run("tag", "app@"+good.Top.Digest.String(), tag)
	h.rolledBack = append(h.rolledBack, tag)
	h.tags = slices.Insert(h.tags, 0, pulledName{repo, tag})
}

func (h *siteHistory) recall(s *retaining) {
	image := h.recent(h.digests)
	if name := image.repo + "@" + image.reference; !slices.Contains(h.recalled, name) {
		s.run("recall", "-y", "--because", "a test", name)
		h.recalled = append(h.recalled, name)
	}
}

// list names the images that were just pushed: retention may be about to delete any other.
func (h *siteHistory) list(s *retaining) {
	h.push(s)
	image := h.digests[len(h.digests)-1]
	h.listed = append(h.listed[max(0, len(h.listed)-2):], image)
	line := []string{"warm", "--list", "prod"}
	for _, name := range h.listed {
		line = append(line, name.repo+"@"+name.reference)
	}
	s.run(line...)
}

func (h *siteHistory) undo(s *retaining) {
	switch kind := h.IntN(3); {
	case kind == 0 && len(h.pinned) > 0:
		s.run("unpin", "app:"+h.pinned[0])
		h.pinned = h.pinned[1:]
	case kind == 1 && len(h.rolledBack) > 0:
		s.run("tag", "--release", "app:"+h.rolledBack[0])
		h.rolledBack = h.rolledBack[1:]
	case len(h.recalled) > 0:
		s.run("recall", "-y", "--undo", h.recalled[0])
		h.recalled = h.recalled[1:]
	}
}

// names returns all tags, and the digests that a site has not given up to garbage collection.
func (h *siteHistory) names(s *retaining) []pulledName {
	names := slices.Concat(h.tags, h.listed)
	for _, tag := range h.pinned {
		names = append(names, pulledName{repo, tag})
	}
	for _, m := range pushedTo(s.t, s.next()) {
		names = append(names, pulledName{m.Registry + "/" + m.Repository, m.Digest.String()})
	}
	return names
}
