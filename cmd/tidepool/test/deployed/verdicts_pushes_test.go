package deployed

import (
	"bytes"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestImagesPushedUnderAPublicNameNeedALogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, func(m *Instance) { m.Settings.In("upstreams", Hub)["push"] = true })
		m, config := s.Members[0], content.Sum([]byte("{}")).String()
		manifest := `{"schemaVersion": 2, "config": {"mediaType": "application/vnd.oci.empty.v1+json", "size": 2, "digest": "` + config + `"}, "layers": []}`
		const pushed = "/v2/docker.io/library/mine/manifests/1"
		s.send(m, Developer, "POST", "/v2/docker.io/library/mine/blobs/uploads/?digest="+config, "{}")
		if status, response := s.send(m, Developer, "PUT", pushed, manifest); status != http.StatusCreated {
			t.Fatalf("the push got %d %s", status, response)
		}
		withoutAccounts := Settings{"tls_cert": s.Certificate.Server.Cert, "tls_key": s.Certificate.Server.Key, "pull_private": "users"}
		for _, access := range []Settings{m.Settings.In("access"), withoutAccounts} {
			m.Settings["access"] = access
			s.pause(0)
			if status, _ := s.send(m, "", "GET", pushed, ""); status != http.StatusUnauthorized && status != http.StatusForbidden {
				t.Errorf("with %v, an anonymous client gets %d, want a denial", access, status)
			}
			s.pullAnonymously(s.repos[0].name, s.repos[0].images[0], http.StatusOK)
		}
	})
}

// expectDenied makes an anonymous client's requests for an image at every member.
func (s *mixedSite) expectDenied(repo string, image *mixedImage) {
	s.T.Helper()
	paths := image.paths(repo)
	for _, m := range s.Members {
		for _, path := range []string{paths[0], paths[1], paths[len(paths)-1]} {
			for _, method := range []string{"HEAD", "GET"} {
				if status, _ := s.send(m, "", method, path, ""); status < http.StatusBadRequest {
					s.T.Errorf("%s %s at %s: got %d, want a denial", method, path, m.Host, status)
				}
			}
		}
	}
}

func TestPushesLeaveTheirRepositoryOpen(t *testing.T) {
	onOneAndThree(t, acceptPushes, func(s *mixedSite) {
		r, m := s.repos[0], s.Members[0]
		public := r.images[0]
		s.pullAnonymously(r.name, public, http.StatusOK)
		secret := s.push(m, r, s.newSecret(), true)
		sbom := s.push(m, r, origintest.BuildArtifact(public.Top.Descriptor, "application/vnd.example.sbom", origintest.Bytes([]byte("secret"))), false)
		seeded := s.publish(r, false)
		s.push(m, r, seeded.Image, false)
		s.pullAnonymously(r.name, seeded, http.StatusOK)
		for _, isDown := range []bool{false, true} {
			if isDown {
				s.Hub.When().Status(http.StatusServiceUnavailable)
				s.pause(time.Hour)
			}
			s.expectDenied(r.name, secret)
			for _, m := range s.Members {
				for _, path := range public.paths(r.name) {
					for _, method := range []string{"HEAD", "GET"} {
						if status, body := s.send(m, "", method, path, ""); status != http.StatusOK {
							s.T.Errorf("%s %s at %s: got %d %.200s, want the public image", method, path, m.Host, status, body)
						}
					}
				}
				for list, entry := range map[string]string{"/tags/list": secret.tag, "/referrers/" + public.Top.Digest.String(): sbom.tag} {
					for user, isListed := range map[string]bool{"": false, Developer: true} {
						status, body := s.send(m, user, "GET", "/v2/"+r.name+list, "")
						if status != http.StatusOK || bytes.Contains(body, []byte(entry)) != isListed || bytes.Contains(body, []byte("Closed")) {
							s.T.Errorf("%s for %q at %s: got %d %s, want the push listed: %t", list, user, m.Host, status, body, isListed)
						}
					}
				}
			}
		}
		if why := s.why(r.name + ":" + secret.tag); !strings.Contains(why, "Only users get it, because it was pushed") {
			s.T.Errorf("why does not say that a pushed tag needs a login: %s", why)
		}
	})
}

// Helm, ORAS, containerd, a site and tidepool's commands send their login only after a challenge.
func TestListsWithOmissionsAskForALoginFirst(t *testing.T) {
	onOne(t, acceptPushes, func(s *mixedSite) {
		r, m := s.repos[0], s.Members[0]
		expect := func(want int, header http.Header) {
			for _, list := range []string{"/tags/list", "/referrers/" + r.images[0].Top.Digest.String()} {
				req, err := http.NewRequestWithContext(s.T.Context(), "GET", "https://"+Name+"/v2/"+r.name+list, nil)
				s.Must(err)
				req.Header = header
				res, err := s.clients[m.Server].RoundTrip(req)
				s.Must(err)
				s.Must(res.Body.Close())
				challenge := res.Header.Get("WWW-Authenticate")
				if res.StatusCode != want || want == http.StatusUnauthorized && !strings.HasPrefix(challenge, "Bearer ") {
					s.T.Errorf("%s with %v: got %d and the challenge %q, want %d", list, header, res.StatusCode, challenge, want)
				}
			}
		}
		const noLogin = "Basic Og=="
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		expect(http.StatusOK, http.Header{"User-Agent": {"Helm/4.0.0"}})
		s.push(m, r, s.newSecret(), true)
		s.push(m, r, origintest.BuildArtifact(r.images[0].Top.Descriptor, "application/vnd.example.sbom", origintest.Bytes([]byte("secret"))), false)
		expect(http.StatusUnauthorized, http.Header{"User-Agent": {"Helm/4.0.0"}})
		expect(http.StatusOK, http.Header{"User-Agent": {"Helm/4.0.0"}, "Authorization": {noLogin}})
		expect(http.StatusUnauthorized, http.Header{content.ImportHeader: {"1"}, "Authorization": {noLogin}})
	})
}

func TestPushesStayPrivateWithoutAnAccountAndWithoutThePushSetting(t *testing.T) {
	onOneAndThree(t, func(m *Instance) { acceptPushes(m); withoutAccount(m) }, func(s *mixedSite) {
		r, absent := s.repos[0], s.Members[1:][max(0, len(s.Members)-2):]
		s.Stop(absent...)
		secret := s.push(s.Members[0], r, s.newSecret(), true)
		s.Start(absent...)
		s.expectDenied(r.name, secret)
		s.configure(func(m *Instance) { m.Settings.In("upstreams", Hub)["push"] = false })
		s.pause(0)
		s.expectDenied(r.name, secret)
		s.fetch(s.Members[0], r, secret, byPull)
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
	})
}

func TestPinnedPushStaysPrivateAfterItsDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 1, acceptPushes)
		r, m := s.repos[0], s.Members[0]
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		secret := s.push(m, r, s.newSecret(), true)
		s.fetch(m, r, secret, byPin)
		s.send(m, Developer, "DELETE", "/v2/"+Hub+"/"+r.name+"/manifests/"+secret.tag, "")
		s.pause(40 * 24 * time.Hour)
		time.Sleep(25 * time.Hour)
		s.expectDenied(r.name, secret)
	})
}

// Of five members, some hold nothing of the image, and no pushed tag is left to tell them that the repository has pushes.
func TestDeletedPushThatIsPinnedStaysPrivateAtEveryMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newMixedSite(t, 5, acceptPushes)
		r, m := s.repos[0], s.Members[0]
		s.pullAnonymously(r.name, r.images[0], http.StatusOK)
		secret := s.push(m, r, s.newSecret(), true)
		s.fetch(m, r, secret, byPin)
		for _, reference := range []string{secret.tag, secret.Top.Digest.String()} {
			if status, body := s.send(m, Developer, "DELETE", "/v2/"+Hub+"/"+r.name+"/manifests/"+reference, ""); status != http.StatusAccepted {
				t.Fatalf("deleting %s: %d %s", reference, status, body)
			}
		}
		s.expectDenied(r.name, secret)
	})
}
