package scenario

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// inRemovalSites runs a test in some of removalSetups. A cluster is an extended test, unless it comes first.
func inRemovalSites(t *testing.T, test func(t *testing.T, s *removalSite), setups ...string) {
	for i, name := range setups {
		bubble(t, name, func(t *testing.T) {
			if removalSetups[name].members > 1 && i > 0 {
				testenv.Extended(t)
			}
			test(t, startRemovalSite(t, removalSetups[name]))
		})
	}
}

// move moves a tag to an image, has a client pull that, and returns its name with its digest.
func (s *removalSite) move(name string, b *build) string {
	repo, tag := splitName(name)
	s.publish(s.members[0], repo, tag, b)
	s.settle()
	s.pull(s.members[0], name)
	return repo + "@" + b.digest.String()
}

// withStandIn moves a tag twice and recalls its second image. It returns the names of both.
func (s *removalSite) withStandIn(name string) (standIn, recalled string) {
	standIn, recalled = s.move(name, s.newBuild("amd64", "arm64")), s.move(name, s.newBuild())
	repo, digest := splitName(recalled)
	s.members[0].recall(repo, digest, "")
	s.settle()
	return standIn, recalled
}

// serves checks which image a pull through each member gets; "": none.
func (s *removalSite) serves(name, image string) {
	s.t.Helper()
	_, want := splitName(image)
	for _, w := range s.members {
		if got := s.pull(w, name); got != want {
			s.t.Errorf("a pull of %s through %s gets %q, want %q", name, w.Addr, got, want)
		}
	}
}

// imagePage is the part of an image's details that says what keeps it.
type imagePage struct {
	imageRow
	KeptBy []string `json:"kept_by"`
}

func (s *removalSite) page(name string) imagePage {
	return docOf[imagePage](s.t, s.members[len(s.members)-1], "/api/v1/image?image="+url.QueryEscape(name))
}

// ls returns the row that tidepool ls has for a tag.
func (s *removalSite) ls(name string) imageRow {
	s.t.Helper()
	rows := docOf[struct{ Images []imageRow }](s.t, s.members[0], "/api/v1/images?here=false&search="+url.QueryEscape(name)).Images
	if len(rows) != 1 {
		s.t.Fatalf("ls has %+v, want one row for %s", rows, name)
	}
	return rows[0]
}

func TestStandInIsNeitherPurgedNorDeleted(t *testing.T) {
	testenv.Slow(t)
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		cached, _ := s.withStandIn(cachedA + ":1")
		pushed, _ := s.withStandIn(pushedA + ":1")
		for _, w := range s.members {
			for _, dry := range []bool{true, false} {
				if got := s.purge(w, cached, dry, false); !strings.Contains(got.Error, "clients of "+cachedA+":1") || got.Bytes > 0 {
					t.Errorf("the purge through %s says %+v, want a refusal that names the tag", w.Addr, got)
				}
			}
			if a := s.delete(w, pushed); a.status != http.StatusForbidden || !strings.Contains(string(a.body), "clients of "+pushedA+":1") {
				t.Errorf("the deletion through %s gets %v %s, want a refusal that names the tag", w.Addr, a, a.body)
			}
		}
		s.serves(cachedA+":1", cached)
		s.serves(pushedA+":1", pushed)

		s.move(cachedA+":1", s.newBuild())
		s.move(pushedA+":1", s.newBuild())
		if got := s.purge(s.members[0], cached, false, false); got.Error != "" || got.Bytes == 0 {
			t.Errorf("after the tag has moved on, the purge says %+v, want it to free the image", got)
		}
		s.delete(s.members[0], pushed).is(t, http.StatusAccepted)
	}, "cluster", "disk", "bucket", "cluster with a bucket")
}

func TestPurgeOfATagLeavesItsStandIn(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		standIn, _ := s.withStandIn(cachedA + ":1")
		for _, w := range s.members {
			s.serves(cachedA+":1", standIn)
			s.purge(w, cachedA+":1", false, false)
			s.settle()
		}
		s.serves(cachedA+":1", standIn)
	}, "disk", "cluster")
}

func TestGarbageCollectionKeepsAStandInAsLongAsItsTag(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		standIn, _ := s.withStandIn(pushedA + ":1")
		s.collect(func() {})
		s.serves(pushedA+":1", standIn)
		s.delete(s.members[0], pushedA+":1").is(t, http.StatusAccepted)
		s.collect(func() {})
		if rows := s.rows(s.members[0], pushedA); len(rows) > 0 || len(s.contentKeys()) > 0 {
			t.Errorf("after the tag was deleted, %v and %v are left, want nothing", rows, s.contentKeys())
		}
	}, "disk", "bucket", "cluster")
}

func TestServerThatNeverSawATagKeepsItsStandInInTheBucket(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		standIn, _ := s.withStandIn(pushedA + ":1")
		first := s.members[0]
		first.close()
		p := first.plan
		p.dir = ""
		other := fill(t, p)
		time.Sleep(3 * time.Hour)
		s.delete(other, standIn).refuses(t, http.StatusForbidden, "DENIED")
		other.close()
		first.open()
		s.serves(pushedA+":1", standIn)
		_, digest := splitName(standIn)
		if !slices.ContainsFunc(s.contentKeys(), func(key string) bool { return strings.HasSuffix(key, digest[7:]) }) {
			t.Errorf("the bucket has %v, want %s among them", s.contentKeys(), standIn)
		}
	}, "bucket")
}

func TestEvictionKeepsAStandInAfterARestart(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		name := cachedA + ":1"
		if s.inBucket {
			name = pushedA + ":1"
		}
		standIn, _ := s.withStandIn(name)
		s.restartAfter(40 * aDay) // it is no longer in use, which would protect it too
		isLayer := func(d content.Digest) bool { return s.isLayer[d] }
		before := s.bytesOf(isLayer)
		s.evict()
		if lost := before - s.bytesOf(isLayer); lost != 9500 {
			t.Errorf("%d bytes of layers were evicted, want only the 9500 of the recalled image's own layer", lost)
		}
		s.serves(name, standIn)
	}, "disk", "bucket")
}

func TestQuarantineStandInGoesOnlyWithItsRepository(t *testing.T) {
	bubble(t, "disk", func(t *testing.T) {
		s := startRemovalSite(t, removalSetup{members: 1, quarantined: true})
		w, name := s.members[0], cachedA+":1"
		standIn := s.move(name, s.newBuild())
		s.restartAfter(13 * time.Hour)
		s.serves(name, standIn)
		s.move(name, s.newBuild())
		s.serves(name, standIn)
		if got := s.purge(w, standIn, false, false); !strings.Contains(got.Error, name) {
			t.Errorf("the purge of the stand-in says %+v, want a refusal that names the tag", got)
		}
		s.settle()
		used := s.diskUse()
		if got := s.purge(w, cachedA+":*", false, false); got.Bytes != used || !slices.Equal(got.LastCopies, []string{name}) {
			t.Errorf("the purge of the repository says %+v, want %d bytes and the tag", got, used)
		}
		time.Sleep(aDay)
		if left := s.diskUse(); left > 0 {
			t.Errorf("a day later %d bytes are stored, want none", left)
		}
	})
}

func TestPurgeOfADigestStaysInItsRepository(t *testing.T) {
	testenv.Slow(t)
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w, b := s.members[0], s.newBuild()
		inA, inB := s.move(cachedA+":1", b), s.move(cachedB+":1", b)
		s.hub.Untag("team/a", "1")
		s.hub.Delete("team/a", b.digest)
		s.settle()
		s.serves(cachedA+":1", inA)
		if got := s.purge(w, inB, false, false); got.Names != 1 || !slices.Contains(got.KeptFor, cachedA+":1") || got.LastCopies != nil {
			t.Errorf("the purge says %+v, want one tag removed, and the content kept for the other repository's tag", got)
		}
		if rows := s.rows(w, cachedB); len(rows) > 0 {
			t.Errorf("%v is still listed", rows)
		}
		s.serves(cachedA+":1", inA)

		s.settle()
		for _, w := range s.members {
			if got := s.purge(w, inA, true, false); !slices.Equal(got.LastCopies, []string{cachedA + ":1"}) || got.Bytes != s.diskUse() {
				t.Errorf("the dry run through %s says %+v, want the last copy and %d bytes", w.Addr, got, s.diskUse())
			}
		}
		s.purge(w, inA, false, false)
		s.serves(cachedA+":1", "")
	}, "cluster", "disk")
}

func TestPinInAnotherRepositoryDoesNotStopAPurge(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w, b := s.members[0], s.newBuild()
		inA, inB := s.move(cachedA+":1", b), s.move(cachedB+":1", b)
		w.order(http.MethodPost, "/api/v1/warm", fmt.Sprintf(`{"images":[%q],"pin":true}`, inA)).is(t, http.StatusOK)
		if got := s.purge(w, inB, false, false); got.Error != "" || got.Bytes > 0 || len(s.rows(w, cachedB)) > 0 {
			t.Errorf("the purge says %+v and leaves %v, want the image gone from its repository only", got, s.rows(w, cachedB))
		}
	}, "disk")
}

func TestPurgeKeepsALayerThatAnotherMembersManifestNeeds(t *testing.T) {
	testenv.Slow(t)
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		isBase := func(d content.Digest) bool { return d == content.Sum(baseLayer) }
		for i := range 6 { // so that the two manifests and the layer have various owners
			other := content.Ref{Registry: "docker.io", Repo: fmt.Sprint("other/app", i)}.Repository()
			owner := s.members[slices.IndexFunc(s.members, func(w *pool) bool { return w.store.IsHomeOf(other) })]
			s.move(cachedA+":1", s.newBuild())
			s.publish(owner, other.String(), "1", s.newBuild())
			owner.get(at(other.String(), "1")).is(t, http.StatusOK) // its client has the layer already
			s.settle()
			s.purge(owner, cachedA+[]string{":1", ":*"}[i%2], false, false)
			s.settle()
			layer := other.Blob(content.Sum(baseLayer))
			if !slices.ContainsFunc(s.members, func(w *pool) bool { return w.store.IsHomeOf(layer) && w.store.Holds(layer.Digest) }) {
				t.Errorf("the base layer is gone from its owner, although %s needs it", other)
			}
			s.purge(owner, other.String()+":1", false, false)
			if s.settle(); s.bytesOf(isBase) > 0 {
				t.Errorf("the base layer is left after the purge of %s", other)
			}
		}
	}, "cluster")
}

func TestSizeIncludesPlatformsThatOnlyAnotherRepositoryPulled(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w, b := s.members[0], s.newBuild("amd64", "arm64")
		s.move(cachedA+":1", b)
		s.move(cachedB+":1", b)
		s.settle()
		if got := s.purge(w, cachedA+":*", false, false); got.Bytes > 0 || !slices.Contains(got.KeptFor, cachedB+":1") {
			t.Errorf("the purge says %+v, want everything kept for the other tag", got)
		}
		if got, want := s.repositorySizes(w), map[string]int64{cachedB: s.diskUse()}; !maps.Equal(got, want) {
			t.Errorf("the sizes are %v, want %v", got, want)
		}
	}, "disk")
}

func TestReplacedIndexKeepsItsPlatformsUntilItIsDeleted(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w, b := s.members[0], s.newBuild("amd64", "arm64")
		replaced, platform := s.move(pushedA+":1", b), pushedA+"@"+content.Sum(b.manifests[0]).String()
		s.move(pushedA+":1", s.newBuild())
		s.delete(w, platform).refuses(t, http.StatusForbidden, "DENIED")
		if got := s.purge(w, replaced, false, false); !strings.Contains(got.Error, "tidepool delete "+replaced) {
			t.Errorf("the purge says %+v, want the command that deletes the image", got)
		}
		s.serves(replaced, replaced)
		s.delete(w, replaced).is(t, http.StatusAccepted)
		s.delete(w, platform).is(t, http.StatusAccepted)
	}, "disk")
}

func TestViewsShowAStandInUnderItsTag(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w := s.members[0]
		removes := func(actions []string) bool {
			return slices.Contains(actions, "purge") || slices.Contains(actions, "delete")
		}
		for _, repo := range []string{cachedA, pushedA} {
			name := repo + ":1"
			standIn, recalled := s.withStandIn(name)
			_, digest := splitName(standIn)
			if page := s.page(standIn); !slices.Equal(page.KeptBy, []string{name}) || removes(page.Actions) {
				t.Errorf("the page of %s has %+v, want it kept by its tag, and no way to remove it", standIn, page)
			}
			rows := s.rows(w, repo)
			_, hasRow := rows[standIn]
			isInBucket := s.inBucket && repo == pushedA // the bucket lists every earlier image
			if rows[name].Digest != digest || rows[recalled].Image == "" || hasRow && !isInBucket || removes(rows[standIn].Actions) {
				t.Errorf("the rows are %+v, want the tag with its stand-in, and the recalled image", rows)
			}
			if repo == pushedA {
				continue
			}
			s.purge(w, recalled, false, false)
			if got := []string{s.rows(w, repo)[name].Digest, s.ls(name).Digest, s.page(name).Digest}; !slices.Equal(got, []string{digest, digest, digest}) {
				t.Errorf("without the recalled manifest, the list, ls and the page have %q, want %s", got, digest)
			}
		}
	}, "disk", "bucket", "cluster")
}

func TestRetentionDescribesTheDigestThatIsShown(t *testing.T) {
	inRemovalSites(t, func(t *testing.T, s *removalSite) {
		w, name := s.members[0], cachedA+":1"
		views := func() []imageRow { return []imageRow{s.ls(name), s.rows(w, cachedA)[name], s.page(name).imageRow} }
		pinned := s.move(name, s.newBuild())
		_, digest := splitName(pinned)
		w.order(http.MethodPost, "/api/v1/warm", fmt.Sprintf(`{"images":[%q],"pin":true}`, name)).is(t, http.StatusOK)
		s.settle()
		for _, row := range views() {
			if row.Retention != "pinned" || row.PinnedDigest != "" {
				t.Errorf("before the tag has moved, a view has %+v, want it pinned", row)
			}
		}
		s.serves(name, s.move(name, s.newBuild()))
		for i, row := range views() {
			hasButtons := slices.Contains(row.Actions, "unpin") && !slices.Contains(row.Actions, "purge")
			if row.Retention != "" || row.Pinned || row.PinnedDigest != digest || i > 0 && !hasButtons {
				t.Errorf("after the tag has moved, a view has %+v, want it cached, pinned at %s, and Unpin instead of Purge", row, digest)
			}
		}
		for _, row := range []imageRow{s.rows(w, cachedA)[pinned], s.page(pinned).imageRow} {
			if row.Retention != "pinned" || row.PinnedAs != name || !slices.Contains(row.Actions, "unpin") {
				t.Errorf("the pinned image has %+v, want Unpin for %s", row, name)
			}
		}
	}, "disk", "cluster")
}
