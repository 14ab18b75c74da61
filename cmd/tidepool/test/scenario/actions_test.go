package scenario

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// onActingSites runs a history on one server and on three members. Its tag has the images v1 and then v2, and both were served.
func onActingSites(t *testing.T, isQuarantined bool, history func(c *acting, tag *siteImage, v1, v2 content.Digest)) {
	testenv.Slow(t)
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint("members=", members), func(t *testing.T) {
			if members > 1 {
				testenv.Extended(t)
			}
			c := startActing(t, rand.New(rand.NewPCG(0, 0)), siteSetup{members: members, allowlist: isQuarantined})
			tag := c.tags[0]
			c.move(c.tags[1], content.Digest{})
			c.tags = c.tags[:1]
			c.move(tag, c.newVersion())
			if isQuarantined {
				c.admit(tag.name())
			}
			history(c, tag, c.versions[0], c.versions[1])
		})
	}
}

func (c *acting) wantServed(x *siteImage, want content.Digest) {
	c.t.Helper()
	if got := c.expected[x.name()]; got != want.String() {
		c.failf("clients of %s get %q, want %s", x.name(), got, want)
	}
}

func (c *acting) wantText(r actionResponse, want string) {
	c.t.Helper()
	if text := strings.Join(r.Effect.Text, " ") + r.Error + string(r.Images); !strings.Contains(text, want) {
		c.failf("the response says %q, want %q", text, want)
	}
}

func TestReleaseDoesNotReturnToTheImageThatWasRolledBack(t *testing.T) {
	onActingSites(t, true, func(c *acting, tag *siteImage, v1, _ content.Digest) {
		c.rollBack(tag, v1)
		c.wantServed(tag, v1)
		v3 := c.newVersion()
		c.move(tag, v3)
		c.release(tag)
		c.wantServed(tag, v1)
		c.restart(time.Minute)
		c.wantServed(tag, v1)
		c.admit(tag.name())
		c.wantServed(tag, v3)
	})
}

func TestImageThatTheUpstreamNamesAfterAReleaseCountsAgain(t *testing.T) {
	onActingSites(t, true, func(c *acting, tag *siteImage, v1, v2 content.Digest) {
		c.rollBack(tag, v1)
		c.release(tag)
		c.wantServed(tag, v2)
		c.move(tag, c.newVersion())
		c.wantServed(tag, v2)
	})
}

func TestPurgeOfATagLeavesItsStandInProtected(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, v1, v2 content.Digest) {
		c.recall(actedOn+"@"+v2.String(), false)
		c.purge(tag.name())
		if r := c.purge(actedOn + "@" + v1.String()); !r.hasFailed() {
			c.failf("the stand-in was purged: %s", r.Images)
		}
		c.checkPulls()
		c.wantServed(tag, v1)
	})
}

func TestUndoOfAnIndexReleasesItsPlatform(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, v1, v2 content.Digest) {
		c.recall(actedOn+"@"+c.platforms[v2].String(), false)
		c.wantServed(tag, v1)
		c.wantText(c.recall(actedOn+"@"+v2.String(), true), c.platforms[v2].String())
		if pulled := c.compare(tag, c.anyMember()); pulled != v2.String() {
			c.failf("an amd64 node pulls %q, want %s", pulled, v2)
		}
	})
}

func TestUndoOfAnIndexIsRefusedIfItsPlatformBlocksAnother(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, v1, v2 content.Digest) {
		twin := append(attestedIndex(c.hub, tag.repo, "1"), '\n')
		c.hub.PutManifest(tag.repo, "twin", indexType, origintest.Bytes(twin))
		c.anyMember().get(at(actedOn, "twin")).is(c.t, http.StatusOK)
		c.settle()
		platform := actedOn + "@" + c.platforms[v2].String()
		c.recall(platform, false)
		c.wantText(c.recall(actedOn+"@"+v2.String(), true), "undo the recall of "+platform)
		c.wantServed(tag, v1)
	})
}

func TestRemovalSaysThatPullsFail(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, _, _ content.Digest) {
		c.pin(tag.name())
		c.move(tag, content.Digest{})
		c.wantText(c.unpin(tag.name()), "Pulls of "+tag.name()+" now fail")

		c.move(tag, c.newVersion())
		c.setOffline(true)
		c.wantText(c.send("purge", desc{"images": []string{tag.name()}, "dry_run": true}), "docker.io is in offline mode")
	})
}

func TestViewsCallOnlyThePinnedDigestPinned(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, v1, v2 content.Digest) {
		c.pin(tag.name())
		c.recall(actedOn+"@"+v2.String(), false)
		page := docOf[struct {
			imageRow
			Serving struct{ Digest string }
		}](c.t, c.anyMember(), "/api/v1/image?image="+url.QueryEscape(tag.name()))
		if page.Serving.Digest != v1.String() || page.Retention == "pinned" || page.PinnedDigest != v2.String() {
			c.failf("the page has %+v, want v1, and a pin at v2", page)
		}
		c.recall(actedOn+"@"+v2.String(), true)
		v3 := c.newVersion()
		c.move(tag, v3)
		c.move(tag, content.Digest{})
		for _, x := range c.anyMember().vanished() {
			if x.Digest == v3.String() && x.State == "pinned" {
				c.failf("the evictable image is listed as pinned: %+v", x)
			}
		}
	})
}

func TestPinOnARepositorysPageRestoresADeletedTag(t *testing.T) {
	onActingSites(t, false, func(c *acting, tag *siteImage, _, v2 content.Digest) {
		c.move(tag, content.Digest{})
		type row struct {
			Digest string
			PinAs  string `json:"pin_as"`
		}
		rows := docOf[struct{ Tags []row }](c.t, c.anyMember(), "/api/v1/tags?untagged=true&repository="+url.QueryEscape(actedOn)).Tags
		if !slices.Contains(rows, row{v2.String(), tag.name()}) {
			c.failf("the rows are %+v, want one that pins the tag", rows)
		}
		c.pin(tag.name())
		c.wantServed(tag, v2)
	})
}

// deleteInUI returns the text of the dialog and of the message.
func (s *removalSite) deleteInUI(w *pool, image string) (dialog, message string) {
	s.t.Helper()
	var texts []string
	for _, isDryRun := range []bool{true, false} {
		a := w.order(http.MethodPost, "/api/v1/delete", fmt.Sprintf(`{"image":%q,"dry_run":%t}`, image, isDryRun))
		var r actionResponse
		if err := json.Unmarshal(a.body, &r); err != nil {
			s.t.Fatalf("%v: %s", a, a.body)
		}
		if isDryRun && s.pull(w, image) == "" {
			s.t.Fatalf("the dry run has deleted %s", image)
		}
		texts = append(texts, strings.Join(r.Effect.Text, " ")+r.Error)
	}
	s.settle()
	return texts[0], texts[1]
}

func TestDeleteInTheWebUIIsThatOfTheCommand(t *testing.T) {
	testenv.Slow(t)
	for name, setup := range removalSetups {
		bubble(t, name, func(t *testing.T) {
			if name != "disk" {
				testenv.Extended(t)
			}
			s := startRemovalSite(t, setup)
			w := s.members[0]
			a, b, signed := s.newBuild(), s.newBuild(), s.newBuild("amd64", "arm64")
			signature := s.newSignature(signed, true)
			for _, push := range []struct {
				tag   string
				build *build
			}{{"c1", a}, {"latest", a}, {"c2", b}, {"latest", b}, {"signed", signed}, {"", signature}} {
				s.publish(w, pushedA, push.tag, push.build)
				time.Sleep(time.Second)
			}
			s.settle()
			w = s.members[len(s.members)-1]
			check := func(image, says string, gone, staying *build) {
				t.Helper()
				if dialog, message := s.deleteInUI(w, pushedA+image); !strings.Contains(dialog, says) || !strings.Contains(message, says) {
					t.Errorf("%s: the dialog says %q and the message %q, want %q", image, dialog, message, says)
				}
				if gone != nil && s.pull(w, pushedA+"@"+gone.digest.String()) != "" {
					t.Errorf("%s: %s is still served", image, gone.digest)
				}
				if s.pull(w, pushedA+"@"+staying.digest.String()) == "" {
					t.Errorf("%s: %s is gone", image, staying.digest)
				}
			}
			check(":c1", "This deletes the image "+pushedA+"@"+a.digest.String(), a, b)
			check(":c2", "the image keeps the tags latest", nil, b)
			check(":signed", "also deletes its attachments: 1 manifest", signature, b)
		})
	}
}

func TestRepositoryWithOnlyLayersIsListedInEveryOrder(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "layers", func(t *testing.T) {
		s := startRemovalSite(t, removalSetups["disk"])
		w, b := s.members[0], s.newBuild()
		s.publish(w, cachedA, "1", b)
		w.get("/v2/"+cachedA+"/blobs/"+content.Sum(baseLayer).String()).is(t, http.StatusOK)
		s.settle()
		for _, order := range []string{"name", "size", "last_pull", "tags"} {
			doc := docOf[struct{ Repositories []struct{ Repository string } }](t, w, "/api/v1/repositories?untagged=true&search=team/a&sort="+order)
			if len(doc.Repositories) != 1 || doc.Repositories[0].Repository != cachedA {
				t.Errorf("by %s, the repositories are %+v", order, doc.Repositories)
			}
		}
	})
}
