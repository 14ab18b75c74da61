package deployed

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// onOneAndThree runs a test on a single server, and in the extended tests on a cluster too.
func onOneAndThree(t *testing.T, configure func(*Instance), test func(*mixedSite)) {
	for _, members := range []int{1, 3} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			testenv.ExtendedUnless(t, members == 1)
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(newMixedSite(t, members, configure)) })
		})
	}
}

func onOne(t *testing.T, configure func(*Instance), test func(*mixedSite)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newMixedSite(t, 1, configure)) })
}

func asItIs(*Instance) {}

func withoutAccount(m *Instance) {
	delete(m.Settings.In("upstreams", Hub), "credentials")
	delete(m.Settings.In("upstreams", Hub), "cleartext_login")
}

func (s *mixedSite) addAccount() {
	s.configure(func(m *Instance) {
		hub := m.Settings.In("upstreams", Hub)
		hub["credentials"], hub["cleartext_login"] = s.registrySettings(Hub)["credentials"], true
	})
}

func (s *mixedSite) admin(path string) string {
	_, body := s.send(s.Members[0], Developer, "GET", s.Members[0].AdminURL()+path, "")
	return string(body)
}

func (s *mixedSite) why(image string) string {
	return s.admin("/api/v1/why?image=" + Hub + "/" + image)
}

// digestOf returns what a tag points to for a user, or with "" for an anonymous client.
func (s *mixedSite) digestOf(m *Instance, user, repo, tag string) string {
	_, response := s.send(m, user, "HEAD", "/v2/"+repo+"/manifests/"+tag, "")
	_, digest, _ := strings.Cut(string(response), "Docker-Content-Digest:[")
	digest, _, _ = strings.Cut(digest, "]")
	return digest
}

func TestFailuresOfAnonymousRequestsCloseOnlyWhatIsNew(t *testing.T) {
	for name, fail := range map[string]func(*origintest.Origin) *origintest.Rule{
		"503":    func(o *origintest.Origin) *origintest.Rule { return o.When(origintest.Anonymous, hasToken).Status(503) },
		"429":    func(o *origintest.Origin) *origintest.Rule { return o.When(origintest.Anonymous, hasToken).Status(429) },
		"a hang": func(o *origintest.Origin) *origintest.Rule { return o.When(origintest.Anonymous, hasToken).Hang() },
		"401 of tokens": func(o *origintest.Origin) *origintest.Rule {
			return o.When(origintest.Anonymous, origintest.Token).Status(401)
		},
		"429 of tokens": func(o *origintest.Origin) *origintest.Rule {
			return o.When(origintest.Anonymous, origintest.Token).Status(429)
		},
		"hanging tokens": func(o *origintest.Origin) *origintest.Rule {
			return o.When(origintest.Anonymous, origintest.Token).Hang()
		},
	} {
		t.Run(name, func(t *testing.T) {
			onOneAndThree(t, asItIs, func(s *mixedSite) {
				r, m := s.repos[0], s.Members[0]
				old := r.images[0]
				s.pullAnonymously(r.name, old, http.StatusOK)
				rule := fail(s.Hub)
				time.Sleep(accessFor)
				moved, added := s.publish(r, true), s.publish(r, false)
				s.Hub.Forget()
				s.pullAnonymously(r.name, old, http.StatusOK)
				if status, body := s.send(m, "", "GET", added.paths(r.name)[0], ""); status != http.StatusBadGateway {
					s.T.Errorf("a new image: got %d %s, want 502", status, body)
				}
				if n := s.Hub.Count(origintest.Manifest, origintest.GET); n > 0 {
					s.T.Errorf("%d pulls were spent for nothing", n)
				}
				if got := s.problems(); !slices.Contains(got, "visibility-unknown") {
					s.T.Errorf("got the problems %q, want visibility-unknown", got)
				}

				s.fetch(m, r, added, byPull)
				s.fetch(m, r, moved, byWarm)
				s.fetch(m, r, moved, byPull)
				s.expectDenied(r.name, added)
				s.pullAnonymously(r.name, old, http.StatusOK)
				if got := s.digestOf(m, "", r.name, old.tag); got != old.Top.Digest.String() {
					s.T.Errorf("the tag that a user has moved gives %q, want its last public digest", got)
				}
				if why := s.why(r.name + ":" + added.tag); !strings.Contains(why, "Only users get it until") {
					s.T.Errorf("why does not say that the new image waits: %s", why)
				}
				if status := s.admin("/api/v1/status"); !strings.Contains(status, "only users get it, until") {
					s.T.Errorf("the outage figure counts the new image: %s", status)
				}

				rule.End()
				time.Sleep(15 * time.Minute)
				s.Hub.When().Status(http.StatusServiceUnavailable)
				s.pullAnonymously(r.name, added, http.StatusOK)
			})
		})
	}
}

func TestImageThatWasNeverPublicStaysClosedWhenItsRepositoryOpens(t *testing.T) {
	for _, duringFailure := range []bool{false, true} {
		t.Run(fmt.Sprint("fetched while anonymous requests fail: ", duringFailure), func(t *testing.T) {
			onOneAndThree(t, asItIs, func(s *mixedSite) {
				r, m := s.repos[2], s.Members[0]
				s.pullAnonymously(r.name, r.images[0], http.StatusOK)
				time.Sleep(accessFor)
				s.setPrivate(r, true)
				cached, pinned := s.publish(r, false), s.publish(r, false)
				rule := s.Hub.When(origintest.Anonymous, hasToken).Status(http.StatusServiceUnavailable)
				if !duringFailure {
					rule.End()
				}
				s.fetch(m, r, cached, byPull)
				s.fetch(m, r, pinned, byPin)
				s.expectDenied(r.name, cached)
				s.deleteUpstream(r, cached)
				s.deleteUpstream(r, pinned)
				s.setPrivate(r, false)
				rule.End()
				s.pause(accessFor)
				s.pullAnonymously(r.name, r.images[0], http.StatusOK)
				for range 2 {
					s.expectDenied(r.name, cached)
					s.expectDenied(r.name, pinned)
					s.Hub.When().Status(http.StatusServiceUnavailable)
					s.pause(accessFor)
				}
				s.pullAnonymously(r.name, r.images[0], http.StatusOK)
				s.fetch(m, r, pinned, byPull)
			})
		})
	}
}

func TestRepositoryThatTurnsPrivateClosesForPullsByDigest(t *testing.T) {
	onOneAndThree(t, asItIs, func(s *mixedSite) {
		r := s.repos[0]
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		time.Sleep(time.Hour) // for the completion, whose requests would show the change too
		s.Hub.When().Delay(100 * time.Millisecond)
		s.setPrivate(r, true)
		time.Sleep(accessFor)
		began := time.Now()
		s.send(s.Members[0], "", "GET", r.images[0].paths(r.name)[1], "")
		if took := time.Since(began); took >= 100*time.Millisecond {
			s.T.Errorf("a cached pull has waited for %v", took)
			s.logRequests()
		}
		time.Sleep(3 * time.Second)
		s.expectDenied(r.name, r.images[0])
	})
}

func TestUsersGetPrivateImagesThatLookMissing(t *testing.T) {
	for name, hide := range map[string]func(*mixedSite){
		"behind a 404":           func(s *mixedSite) { s.Hub.Behave(origintest.Manners{Hides: true}) },
		"with denied_is_missing": func(s *mixedSite) { s.Members[0].Settings.In("upstreams", Hub)["denied_is_missing"] = true },
	} {
		t.Run(name, func(t *testing.T) {
			onOne(t, asItIs, func(s *mixedSite) {
				hide(s)
				s.pause(0)
				m, closed, turning := s.Members[0], s.repos[1], s.repos[2]
				s.fetch(m, closed, closed.images[0], byPull)
				s.expectDenied(closed.name, closed.images[0])
				s.pullAnonymously(turning.name, turning.images[0], http.StatusOK)
				time.Sleep(accessFor)
				s.setPrivate(turning, true)
				secret := s.publish(turning, false)
				s.fetch(m, turning, secret, byPull)
				s.expectDenied(turning.name, secret)
			})
		})
	}
}

func TestOnlyTheOperatorsNamespacesAreRevalidatedOnEveryPull(t *testing.T) {
	onOne(t, asItIs, func(s *mixedSite) {
		s.fetch(s.Members[0], s.repos[3], s.repos[3].images[0], byPull) // a private one in turns/
		own := &mixedRepository{name: HubAccount + "/app"}
		s.publish(own, false)
		for r, want := range map[*mixedRepository]int{s.repos[0]: 0, s.repos[2]: 10, own: 10} {
			s.pullAnonymously(r.name, r.images[0], http.StatusOK)
			s.Hub.Forget()
			isRevalidation := origintest.Where(func(x *origintest.Request) bool { // Completion fetches blobs, and confirms the private repository.
				return x.Repo == r.name && x.Kind != origintest.Blob || x.Kind == origintest.Token && origintest.Anonymous(x)
			})
			for range 10 {
				time.Sleep(20 * time.Second)
				s.pullAnonymously(r.name, r.images[0], http.StatusOK)
			}
			if got := s.Hub.Count(isRevalidation); got != want {
				s.T.Errorf("ten cached pulls from %s have made %d requests, want %d", r.name, got, want)
				s.logRequests()
			}
		}
	})
}

func TestAddingAnAccountKeepsCachedImagesAndLastCopies(t *testing.T) {
	onOneAndThree(t, withoutAccount, func(s *mixedSite) {
		cached, gone, m := s.repos[0], s.repos[2], s.Members[0]
		s.pullAnonymously(cached.name, cached.images[0], http.StatusOK)
		s.fetch(m, gone, gone.images[0], byPin)
		s.Hub.Private(gone.name) // as Docker Hub denies a deleted repository
		time.Sleep(accessFor)
		s.pullAnonymously(gone.name, gone.images[0], http.StatusOK)
		s.Hub.When().Status(http.StatusServiceUnavailable)
		s.addAccount()
		s.pause(48 * time.Hour)
		s.pullAnonymously(cached.name, cached.images[0], http.StatusOK)
		s.pullAnonymously(gone.name, gone.images[0], http.StatusOK)
	})
}

func TestLastCopiesOfADeletedPublicRepositoryAreServed(t *testing.T) {
	keep := func(m *Instance) {
		m.Settings["tags"] = []Settings{{"match": Hub + "/open/app:release-1.", "on_delete": "keep"}}
	}
	onOneAndThree(t, keep, func(s *mixedSite) {
		r, m := s.repos[0], s.Members[0]
		kept, pinned, pinnedLate := r.images[0], s.publish(r, false), s.publish(r, false)
		s.pullAnonymously(s.repos[2].name, s.repos[2].images[0], http.StatusOK)
		for _, image := range r.images {
			s.pullAnonymously(r.name, image, http.StatusOK)
		}
		s.fetch(m, r, pinned, byPin)
		s.Hub.When(origintest.Repo(r.name), hasToken).Unauthorized()
		time.Sleep(accessFor)
		s.send(m, "", "GET", pinnedLate.paths(r.name)[0], "")
		time.Sleep(time.Minute)
		s.fetch(m, r, pinnedLate, byPin)
		s.pause(48 * time.Hour)
		for _, image := range []*mixedImage{kept, pinned, pinnedLate} {
			s.pullAnonymously(r.name, image, http.StatusOK)
		}
	})
}

func TestBucketKeepsPublicContentWhenAnAccountIsAdded(t *testing.T) {
	inBucket := withBucket(new(MemoryBucket))
	onOne(t, func(m *Instance) { inBucket(m); withoutAccount(m) }, func(s *mixedSite) {
		r, closed := s.repos[0], s.repos[1]
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		s.addAccount()
		s.replaceDisks()
		s.pullAnonymously(r.name, s.publish(r, false), http.StatusOK)
		s.fetch(s.Members[0], closed, closed.images[0], byPull)
		s.Hub.When().Status(http.StatusServiceUnavailable)
		s.replaceDisks()
		for _, image := range r.images {
			s.pullAnonymously(r.name, image, http.StatusOK)
		}
		s.expectDenied(closed.name, closed.images[0])
		s.fetch(s.Members[0], closed, closed.images[0], byPull)
	})
}

// The same names hold all that 1.8.0 has cached with an account.
func TestBucketLearnsThatContentOfTheAccountIsPublic(t *testing.T) {
	onOne(t, withBucket(new(MemoryBucket)), func(s *mixedSite) {
		r := s.repos[1]
		kept, deleted := r.images[0], s.publish(r, false)
		s.fetch(s.Members[0], r, kept, byPull)
		s.fetch(s.Members[0], r, deleted, byPull)
		s.deleteUpstream(r, deleted)
		s.setPrivate(r, false)
		s.replaceDisks()
		s.pause(25 * time.Hour) // within a day, the bucket keeps the private verdict
		s.pullAnonymously(r.name, kept, http.StatusOK)
		s.expectDenied(r.name, deleted)
		time.Sleep(time.Minute)
		s.Hub.When().Status(http.StatusServiceUnavailable)
		s.replaceDisks()
		s.pullAnonymously(r.name, kept, http.StatusOK)
		s.expectDenied(r.name, deleted)
	})
}

func TestAccountThatDoesNotCoverAPublicRepository(t *testing.T) {
	isOfAccount := origintest.Where(func(r *origintest.Request) bool { return r.Authorized() })
	for name, limit := range map[string]func(*mixedSite){
		"in its tokens": func(s *mixedSite) { s.Hub.Account(HubAccount, registryPassword, s.repos[1].name) },
		"at the token server": func(s *mixedSite) {
			s.Hub.When(origintest.Token, isOfAccount).Once().Status(http.StatusUnauthorized).
				Body("application/json", []byte(`{"details": "access token has insufficient scopes"}`))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onOne(t, func(m *Instance) { m.Settings.In("upstreams", Hub)["requests"] = "1000/s" }, func(s *mixedSite) {
				limit(s)
				s.pullAnonymously(s.repos[0].name, s.repos[0].images[0], http.StatusOK)
				s.fetch(s.Members[0], s.repos[1], s.repos[1].images[0], byPull)
			})
		})
	}
}

func TestRejectedCredentialsExpireOnlyPrivateImages(t *testing.T) {
	onOne(t, asItIs, func(s *mixedSite) {
		open, closed, m := s.repos[0], s.repos[1], s.Members[0]
		s.pullAnonymously(open.name, open.images[0], http.StatusOK)
		s.fetch(m, closed, closed.images[0], byPull)
		s.Hub.Account(HubAccount, "another password")
		s.pause(time.Hour)
		s.pullAnonymously(open.name, s.publish(open, false), http.StatusOK)
		s.pause(8 * 24 * time.Hour)
		s.pullAnonymously(open.name, open.images[0], http.StatusOK)
		s.Hub.When().Status(http.StatusServiceUnavailable)
		time.Sleep(time.Hour)
		s.pullAnonymously(open.name, open.images[0], http.StatusOK)
		if status, _ := s.send(m, Developer, "GET", closed.images[0].paths(closed.name)[0], ""); status == http.StatusOK {
			s.T.Error("a private image is served eight days after its credentials were rejected")
		}
	})
}
