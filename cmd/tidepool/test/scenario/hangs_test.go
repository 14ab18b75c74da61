package scenario

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/inuse"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// These tests let a registry hang, and expect what its outage would give, before any timeout or probe has declared it down.

const (
	// outageAnswerTime is the 15 seconds after which work is overdue, and the brief waits that may come before or after them.
	outageAnswerTime = 20 * time.Second
	briefAnswerTime  = 2500 * time.Millisecond
	hubApp           = "/v2/docker.io/team/app"
)

// inTopologies runs a test on one server, on a cluster, and at a site that reaches docker.io through a central cache.
func inTopologies(t *testing.T, setup siteSetup, test func(*testing.T, *wholeSite)) {
	t.Parallel()
	for _, topology := range []struct {
		name    string
		members int
		chained bool
	}{{"single", 1, false}, {"cluster", 3, false}, {"site", 1, true}} {
		bubble(t, topology.name, func(t *testing.T) {
			setup.members = topology.members
			setup.chained = topology.chained
			test(t, startSite(t, setup))
		})
	}
}

var (
	directSite  = siteSetup{access: "shared", bucket: "none"}
	virtualSite = siteSetup{access: "shared", bucket: "none", names: "virtual"}
)

// within fails the test if do takes longer than limit.
func within(t *testing.T, limit time.Duration, what string, do func()) {
	t.Helper()
	began := time.Now()
	do()
	if took := time.Since(began); took > limit {
		t.Errorf("%s took %v, want at most %v", what, took, limit)
	}
}

// atOnce runs a check at all members concurrently, so that none profits from the time that another has waited.
func (s *wholeSite) atOnce(limit time.Duration, what string, check func(*pool)) {
	s.t.Helper()
	within(s.t, limit, what, func() {
		done := make(chan struct{})
		for _, w := range s.members {
			go func() {
				defer func() { done <- struct{}{} }()
				check(w)
			}()
		}
		for range s.members {
			<-done
		}
	})
}

// pullsFrom checks that a runtime gets an image by the tag 1 of a repository.
func (w *pool) pullsFrom(repository string, image *origintest.Image, headers ...string) {
	w.t.Helper()
	headers = append(headers, asRuntime...)
	w.head(repository+"/manifests/1", headers...).has(w.t, "Docker-Content-Digest", image.Top.Digest.String())
	w.get(repository+"/manifests/"+image.Top.Digest.String(), headers...).brings(w.t, image.Top.Content)
	for _, blob := range image.Blobs {
		w.get(repository+"/blobs/"+blob.Digest.String(), headers...).brings(w.t, blob.Content)
	}
}

func TestCachedImageIsServedPastHangingMember(t *testing.T) {
	testenv.Slow(t)
	for name, hangs := range map[string][]origintest.Match{"the registry": nil, "its token server": {origintest.Token}} {
		t.Run(name, func(t *testing.T) {
			inTopologies(t, virtualSite, func(t *testing.T, s *wholeSite) {
				image := s.hub.PutImage("team/app", "1", origintest.Spec{})
				pull := func(w *pool) { w.pullsFrom("/v2/all/team/app", image) }
				s.atOnce(time.Second, "the first pull", pull)
				s.settle()
				s.corp.RevokeTokens()
				s.corp.When(hangs...).Hang()
				s.atOnce(outageAnswerTime, "the first pull of the hang", pull)
				s.atOnce(briefAnswerTime, "the next pull", pull)
			})
		})
	}
}

func TestCommandsGetPastHangingMember(t *testing.T) {
	testenv.Extended(t)
	inTopologies(t, virtualSite, func(t *testing.T, s *wholeSite) {
		image := s.hub.PutImage("team/app", "1", origintest.Spec{})
		w := s.members[0]
		w.pullsFrom("/v2/all/team/app", image)
		s.settle()
		s.corp.When().Hang()
		within(t, outageAnswerTime, "why", func() { w.explains("all/team/app:1", "current", image) })
		within(t, outageAnswerTime, "warm", func() {
			if ends, sum := w.warms(admin.WarmOrder{Images: []string{"all/team/app:1"}}); sum.Failed > 0 {
				t.Errorf("got %+v, want the image of docker.io", ends)
			}
		})
	})
}

func TestSlowFirstMemberKeepsItsNames(t *testing.T) {
	inTopologies(t, virtualSite, func(t *testing.T, s *wholeSite) {
		s.hub.PutImage("team/app", "2", origintest.Spec{Seed: 1})
		s.members[0].get("/v2/all/team/app/manifests/2").is(t, http.StatusOK) // the repository has been served from docker.io
		s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 2})
		own := s.corp.PutImage("team/app", "1", origintest.Spec{Seed: 3})
		s.corp.When(origintest.Manifest, origintest.Where((*origintest.Request).Authorized)).Delay(20 * time.Second)
		s.atOnce(time.Minute, "the pull", func(w *pool) { w.get("/v2/all/team/app/manifests/1").brings(t, own.Top.Content) })
	})
}

func TestRememberedAbsenceIsServedDuringHang(t *testing.T) {
	testenv.Extended(t)
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		image := s.hub.PutImage("team/app", "1", origintest.Spec{})
		attestation := hubApp + "/manifests/sha256-" + image.Top.Digest.Hex() + ".att"
		isMissing := func(w *pool) { w.get(attestation).is(t, http.StatusNotFound) }
		s.members[0].pullsFrom(hubApp, image)
		s.members[0].get(attestation).is(t, http.StatusNotFound)
		time.Sleep(5 * time.Minute)
		s.hub.When().Hang()
		s.atOnce(outageAnswerTime, "the first request", isMissing)
		s.atOnce(briefAnswerTime, "the next request", isMissing)
	})
}

func TestStoredTagsAreListedDuringHang(t *testing.T) {
	testenv.Slow(t)
	for name, query := range map[string]string{"whole": "", "a page": "?n=10"} {
		t.Run(name, func(t *testing.T) {
			inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
				image := s.hub.PutImage("team/app", "1", origintest.Spec{})
				s.atOnce(time.Second, "the pull", func(w *pool) { w.pullsFrom(hubApp, image) })
				s.hub.When().Hang()
				s.atOnce(outageAnswerTime, "the list", func(w *pool) {
					if a := w.get(hubApp + "/tags/list" + query); !strings.Contains(string(a.body), `"tags":["1"]`) {
						t.Errorf("got %v %s, want the stored tag", a, a.body)
					}
				})
			})
		})
	}
}

func TestMembersListTheOwnersTagsDuringHang(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 3, access: "shared", bucket: "none"})
		for i, w := range s.members {
			s.hub.PutImage("team/app", fmt.Sprint(i), origintest.Spec{Seed: uint64(i)})
			w.get(fmt.Sprint(hubApp, "/manifests/", i)).is(t, http.StatusOK)
		}
		s.hub.When().Hang()
		s.atOnce(outageAnswerTime, "the list", func(w *pool) {
			if a := w.get(hubApp + "/tags/list"); !strings.Contains(string(a.body), `"tags":["0","1","2"]`) {
				t.Errorf("got %v %s, want the tags that all members have pulled", a, a.body)
			}
		})
	})
}

func TestLongListIsNotTakenForHang(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		image := o.PutImage(repo, "1", origintest.Spec{})
		const count = 200
		for i := range count - 1 {
			o.Tag(repo, fmt.Sprint("v", i), image.Top.Digest)
		}
		o.Behave(origintest.Manners{PageSize: 10})
		o.When(origintest.Tags).Delay(time.Second)
		w := inBubble(t, o)
		w.runs("1", image)
		a := w.get("/v2/" + repo + "/tags/list")
		if got := strings.Count(string(a.body), `"v`) + 1; got != count || a.took < 15*time.Second {
			t.Errorf("got %d tags after %v, want all %d, after more than 15s", got, a.took, count)
		}
	})
}

func TestDockerPullsWithSavedPermissionDuringHang(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "saved", bucket: "none"})
		s.corp.Private()
		publishAttested(s.corp, "team/app", "1")
		pull := func() {
			p := modelPull{clientModel: dockerModel, via: func() *pool { return s.members[0] }, address: "192.0.2.1", user: "ann",
				platform: "linux/amd64", repository: "corp.test/team/app"}
			if _, err := p.run("1"); err != nil {
				t.Errorf("got %v, want the pull to succeed", err)
			}
		}
		pull()
		s.restartAfter(time.Hour) // callers' lists of referrers are not saved
		s.corp.When().Hang()
		within(t, 35*time.Second, "the pull", pull)
	})
}

func TestAnonymousClientIsChallengedDuringHang(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "saved", bucket: "none"})
		s.corp.Private()
		image := s.corp.PutImage("team/app", "1", origintest.Spec{})
		w := s.members[0]
		w.pullsFrom("/v2/corp.test/team/app", image, as("ann")...) // the registry has never denied an anonymous request
		s.corp.When().Hang()
		within(t, outageAnswerTime, "the challenge", func() {
			w.head("/v2/corp.test/team/app/manifests/1", asRuntime...).is(t, http.StatusUnauthorized)
		})
	})
}

func TestListOfCachedTagsIsKeptDuringHang(t *testing.T) {
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		w := s.members[0]
		w.pullsFrom(hubApp, s.hub.PutImage("team/app", "1", origintest.Spec{}))
		s.settle()
		s.hub.When().Hang()
		within(t, outageAnswerTime, "the list", func() {
			if doc := w.replacesList(inuse.ListOrder{Images: []string{"docker.io/team/app:1"}}); len(doc.Failed)+len(doc.Skipped) > 0 {
				t.Errorf("got %+v, want the image to be kept", doc)
			}
		})
	})
}

func TestCommandsThatNeedTheCurrentDigestWaitForSlowRegistry(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		w := inBubble(t, o)
		w.runs("1", o.PutImage(repo, "1", origintest.Spec{}))
		o.When(origintest.Ref("1")).Delay(20 * time.Second)
		second := o.PutImage(repo, "1", origintest.Spec{Seed: 2})
		if doc := w.refreshes(repo + ":1"); doc.Served != second.Top.Digest.String() {
			t.Errorf("refresh: got %+v, want the new digest", doc)
		}
		time.Sleep(aDay)
		third := o.PutImage(repo, "1", origintest.Spec{Seed: 3})
		if ends, sum := w.warms(admin.WarmOrder{Images: []string{repo + ":1"}}); sum.Failed > 0 || ends[appTag].Digest != third.Top.Digest.String() {
			t.Errorf("warm: got %+v, want the new digest", ends)
		}
	})
}

func TestPushContinuesDuringHang(t *testing.T) {
	const name = "docker.io/corp/app"
	inTopologies(t, siteSetup{access: "shared", bucket: "none", pushes: true}, func(t *testing.T, s *wholeSite) {
		s.hub.When().Hang()
		w := s.members[0]
		within(t, outageAnswerTime, "the push", func() {
			w.head("/v2/"+name+"/blobs/"+content.Sum([]byte("layer")).String()).is(t, http.StatusNotFound)
			w.has(name+"/manifests/1", w.image(name, "1", "layer"))
		})
	})
}

func TestPinnedImageIsFoundAtAnyMemberDuringHang(t *testing.T) {
	testenv.Extended(t)
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 6, access: "shared", bucket: "none"})
		image := s.hub.PutImage("team/app", "1", origintest.Spec{Layers: slices.Repeat([]origintest.Layer{{Size: 100}}, 12)})
		s.members[0].pin("docker.io/team/app:1")
		s.settle()
		for _, w := range s.members {
			if len(w.store.Pins()) == 0 { // the layers' owners lose their copies
				w.plan.dir = t.TempDir()
			}
		}
		s.restartAfter(time.Second)
		s.hub.When().Hang()
		for _, w := range s.members {
			for _, blob := range image.Blobs {
				within(t, 2*briefAnswerTime, "a pinned blob", func() { w.get(hubApp+"/blobs/"+blob.Digest.String()).brings(t, blob.Content) })
			}
		}
	})
}

func TestImageInTheBucketIsServedDuringHang(t *testing.T) {
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members), func(t *testing.T) {
			s := startSite(t, siteSetup{members: members, access: "shared", bucket: "cached"})
			image := s.hub.PutImage("team/app", "1", origintest.Spec{})
			s.members[0].pullsFrom(hubApp, image)
			s.settle()
			for _, w := range s.members {
				w.plan.dir = t.TempDir()
			}
			s.restartAfter(time.Minute)
			s.hub.When().Hang()
			w := s.members[0]
			within(t, outageAnswerTime, "the tag", func() { w.get(hubApp+"/manifests/1").brings(t, image.Top.Content) })
			for _, blob := range image.Blobs {
				within(t, briefAnswerTime, "a blob", func() { w.get(hubApp+"/blobs/"+blob.Digest.String()).brings(t, blob.Content) })
			}
		})
	}
}

func TestEarlierImageIsServedWhileLayersSendOnlyHeaders(t *testing.T) {
	testenv.Extended(t)
	for name, isGivenBefore := range map[string]bool{"at once": false, "on the retry": true} {
		t.Run(name, func(t *testing.T) {
			inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
				w := s.members[0]
				earlier := s.hub.PutImage("team/app", "1", origintest.Spec{})
				w.pullsFrom(hubApp, earlier)
				s.settle()
				newer := s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1})
				if isGivenBefore {
					w.head(hubApp+"/manifests/1", asRuntime...).has(t, "Docker-Content-Digest", newer.Top.Digest.String())
				}
				s.hub.When(origintest.Blob).StallAt(0)
				if isGivenBefore {
					w.get(hubApp+"/manifests/"+newer.Top.Digest.String(), asRuntime...).is(t, http.StatusOK)
					w.abandons(hubApp+"/blobs/"+newer.Variants[0].Layers[0].Digest.String(), 8*time.Second)
					// Until the download has failed, the layer may only be slow.
					w.head(hubApp+"/manifests/1", asRuntime...).has(t, "Docker-Content-Digest", newer.Top.Digest.String())
					time.Sleep(11 * time.Minute)
					if strings.HasSuffix(t.Name(), "/site") { // It repeats the request that its central cache breaks off.
						time.Sleep(10 * time.Minute)
					}
				}
				within(t, outageAnswerTime, "the pull", func() { w.pullsFrom(hubApp, earlier) })
			})
		})
	}
}

func TestNodeThatWaitsForSlowLayerIsNotDowngraded(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "shared", bucket: "none"})
		w := s.members[0]
		w.pullsFrom(hubApp, s.hub.PutImage("team/app", "1", origintest.Spec{}))
		s.settle()
		newer := s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1})
		resolves := func() {
			w.head(hubApp+"/manifests/1", asRuntime...).has(t, "Docker-Content-Digest", newer.Top.Digest.String())
		}
		resolves()
		s.hub.When(origintest.Blob).Delay(25 * time.Second)
		time.AfterFunc(16*time.Second, resolves) // for another pod, after the first pass has given up
		layer := newer.Variants[0].Layers[0]
		w.get(hubApp+"/blobs/"+layer.Digest.String(), asRuntime...).brings(t, layer.Content)
	})
}

func TestNodeThatCancelsAWorkingDownloadCausesNoFallback(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		s := startSite(t, siteSetup{members: 1, access: "shared", bucket: "none"})
		w := s.members[0]
		w.pullsFrom(hubApp, s.hub.PutImage("team/app", "1", origintest.Spec{}))
		s.settle()
		newer := s.hub.PutImage("team/app", "1", origintest.Spec{Seed: 1})
		w.head(hubApp+"/manifests/1", asRuntime...).has(t, "Docker-Content-Digest", newer.Top.Digest.String())
		w.get(hubApp+"/manifests/"+newer.Top.Digest.String(), asRuntime...).is(t, http.StatusOK)
		s.hub.When(origintest.Blob).Once().Pace(10)
		s.hub.When(origintest.Blob).After(1).Delay(3 * time.Second) // A check of the missing layers would take too long.
		w.abandons(hubApp+"/blobs/"+newer.Variants[0].Layers[0].Digest.String(), 2*time.Second)
		w.head(hubApp+"/manifests/1", asRuntime...).has(t, "Docker-Content-Digest", newer.Top.Digest.String())
	})
}

// abandons requests a blob as a runtime that leaves after some time.
func (w *pool) abandons(path string, after time.Duration) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.t.Context())
	defer time.AfterFunc(after, cancel).Stop()
	res, err := w.ask(ctx, http.MethodGet, path, asRuntime...)
	if err == nil {
		_, err = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
	}
	if err == nil {
		w.t.Errorf("%s has arrived, want it to stall", path)
	}
	w.settled()
}

func TestWhyNamesTheRegistryThatHangs(t *testing.T) {
	inTopologies(t, directSite, func(t *testing.T, s *wholeSite) {
		image := s.hub.PutImage("team/app", "1", origintest.Spec{})
		s.hub.When().Hang()
		for _, name := range []string{"docker.io/team/app:1", "docker.io/team/app@" + image.Top.Digest.String()} {
			for _, w := range s.members {
				within(t, 20*time.Second, "why", func() {
					reasons := strings.Join(w.explains(name, "failed", nil).Reasons, " ")
					hasFailedProbe := strings.Contains(reasons, "hub.test is down")
					if !hasFailedProbe && !strings.Contains(reasons, "docker.io is ") {
						t.Errorf("got %q, want the reason to name the registry", reasons)
					}
				})
			}
		}
	})
}

func TestCurrentContainerdIsToldToAskAgain(t *testing.T) {
	inTopologies(t, siteSetup{access: "shared", bucket: "none", names: "hosted"}, func(t *testing.T, s *wholeSite) {
		for _, repository := range []string{hubApp, "/v2/all/team/other"} { // members forward the second to the hosted repository's owner
			_, name, _ := strings.Cut(strings.TrimPrefix(repository, "/v2/"), "/")
			image := s.hub.PutImage(name, "1", origintest.Spec{Seed: uint64(len(name))})
			s.hub.When(origintest.Repo(name), origintest.Ref("1")).Delay(28 * time.Second)
			s.atOnce(30*time.Second, "the pull", func(w *pool) {
				current := []string{"User-Agent", "containerd/v2.4.3"}
				a := w.get(repository+"/manifests/1", current...)
				if a.status != http.StatusRequestTimeout || a.took != 25*time.Second {
					t.Errorf("got %v after %v, want 408 after 25s", a, a.took)
				}
				w.get(repository+"/manifests/1", current...).brings(t, image.Top.Content)
			})
		}
	})
}
