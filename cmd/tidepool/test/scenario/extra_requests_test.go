package scenario

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/admin"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// extraRequest is a kind of request that tidepool may send, and that an ordinary pull does without.
type extraRequest struct {
	name    string
	matches origintest.Where
}

var (
	blobHeads      = extraRequest{"blob HEAD", func(r *origintest.Request) bool { return r.Kind == origintest.Blob && r.Method == "HEAD" }}
	blobRanges     = extraRequest{"range", origintest.Ranged}
	tagLists       = extraRequest{"tag list", origintest.Tags.Matches}
	referrerLists  = extraRequest{"referrers", origintest.Referrers.Matches}
	attachmentTags = extraRequest{"signature tags", func(r *origintest.Request) bool { return strings.HasPrefix(r.Ref, "sha256-") }}
	otherScopes    = extraRequest{"other scopes", func(r *origintest.Request) bool {
		return r.Kind == origintest.Ping || r.Kind == origintest.Token && !strings.Contains(r.Query, "team")
	}}
)

// answerWith spoils these requests. With status 200, the response is a web page.
func (x extraRequest) answerWith(o *origintest.Origin, status int) *origintest.Rule {
	switch rule := o.When(x.matches); status {
	case http.StatusOK:
		return rule.HTML()
	case http.StatusUnauthorized:
		return rule.Unauthorized()
	default:
		return rule.Status(status)
	}
}

const (
	anonymousAccess = "anonymous"
	sharedAccess    = "shared"
	callerAccess    = "caller"
)

var accessModes = []string{anonymousAccess, sharedAccess, callerAccess}

// layerSharing is a server in front of two registries. The images team/api:1 and team/web:1 at corp.test have the same base layer as an
// image that is already cached from Docker Hub.
type layerSharing struct {
	*pool
	corp     *origintest.Origin
	base     *origintest.Content
	images   map[string]*origintest.Image // by name
	identity []string                     // the header that clients send to corp.test
}

func startLayerSharing(t *testing.T, mode string) *layerSharing {
	s := &layerSharing{corp: origintest.New(), images: map[string]*origintest.Image{}}
	s.base = origintest.Synthetic(1, 65<<10) // A smaller layer would be downloaded again rather than sampled.
	s.corp.RequireToken(origintest.TokenServer{})
	s.corp.Account("alice", "pass of alice")
	s.publish("api")
	s.publish("web")
	settings := "endpoints: ['http://corp.test'], cleartext_login: true"
	switch mode {
	case sharedAccess:
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte("pass of alice"), 0o600); err != nil {
			t.Fatal(err)
		}
		settings += ", credentials: [{username: alice, password_file: " + file + "}]"
		s.corp.Private()
	case callerAccess:
		settings += ", access: caller, access_if_down: 3d"
		s.identity = as("alice")
		s.corp.Private()
	}
	network := new(origintest.Net)
	origintest.ServeIn(t, network, "corp.test:80", s.corp)
	hub := origintest.New()
	public := origintest.ImageOf(s.base.Bytes())
	hub.Put(repo, "latest", public)
	s.pool = inBubble(t, hub, plan{net: network, file: "upstreams: {corp.test: {" + settings + "}}\n"})
	s.pulls("latest", public)
	time.Sleep(time.Second)
	return s
}

func (s *layerSharing) publish(name string) {
	s.images[name] = origintest.ImageOf(s.base.Bytes(), []byte("the files of "+name))
	s.corp.Put("team/"+name, "1", s.images[name])
}

func (s *layerSharing) fetch(name, path string) answered {
	return s.get("/v2/corp.test/team/"+name+"/"+path, s.identity...)
}

func (s *layerSharing) fetchBase(name string) answered {
	return s.fetch(name, "blobs/"+s.base.Digest().String())
}

func (s *layerSharing) wantPulls(when string, names ...string) {
	s.t.Helper()
	for _, name := range names {
		img := s.images[name]
		for i, part := range append([]origintest.Item{img.Top}, img.Blobs...) {
			path := "blobs/" + part.Digest.String()
			if i == 0 {
				path = "manifests/1"
			}
			if a := s.fetch(name, path); !bytes.Equal(a.body, part.Content.Bytes()) {
				s.t.Fatalf("%s, %s of %s: got %v %.300s, want its content", when, path, name, a, a.body)
			}
		}
		time.Sleep(time.Second)
	}
}

// lookUp makes the requests of update bots, signature checks and docker login, each often enough in a row to open a circuit. After each
// kind, an uncached image has to be served.
func (s *layerSharing) lookUp(name string) {
	s.t.Helper()
	digest := s.images[name].Top.Digest
	s.get("/v2/?ns=corp.test", s.identity...)
	for i, path := range []string{"tags/list", "referrers/" + digest.String(), "manifests/sha256-" + digest.Hex() + ".sig"} {
		for range 4 {
			s.fetch(name, path)
			time.Sleep(time.Millisecond)
		}
		uncached := fmt.Sprint("new", i)
		s.publish(uncached)
		s.wantPulls("after requests for "+path, uncached)
	}
}

// beginOutage also restarts the server, and lets everything expire that it has cached for minutes.
func (s *layerSharing) beginOutage() {
	s.corp.When().Status(http.StatusServiceUnavailable)
	s.close()
	time.Sleep(time.Hour)
	s.open()
}

func TestExtraRequestsNeverDecideAPull(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for i, kind := range []extraRequest{blobHeads, blobRanges, tagLists, referrerLists, attachmentTags, otherScopes} {
		for j, status := range []int{400, 401, 403, 404, 405, 500, 501, 200} {
			for k, mode := range accessModes {
				bubble(t, fmt.Sprintf("%s/%d/%s", kind.name, status, mode), func(t *testing.T) {
					isSample := (status == 401 || status == 500) && (i+j)%len(accessModes) == k
					if !isSample {
						testenv.Extended(t)
					}
					checkPullsDespite(t, kind, status, mode)
				})
			}
		}
	}
}

func checkPullsDespite(t *testing.T, kind extraRequest, status int, mode string) {
	s := startLayerSharing(t, mode)
	rule := kind.answerWith(s.corp, status)
	s.wantPulls("at first", "api", "web")
	s.lookUp("api")
	isDenial := status == http.StatusUnauthorized || status == http.StatusForbidden
	if mode == callerAccess && kind.name == tagLists.name && isDenial { // That may mean a revoked password, so it ends the permission.
		s.wantPulls("after a denied list", "api")
	}
	if isAlwaysSent := kind.name != otherScopes.name || mode == callerAccess; isAlwaysSent && rule.Seen() == 0 {
		t.Error("the registry got no such request, want the test to provoke one")
	}
	isCounted := origintest.Where(func(r *origintest.Request) bool { return r.Status == http.StatusOK && !attachmentTags.matches(r) })
	if pulls := s.corp.Count(origintest.Manifest, origintest.GET, isCounted); pulls != len(s.images) {
		t.Errorf("the registry counted %d pulls, want one for each of the %d images", pulls, len(s.images))
	}
	s.beginOutage()
	s.wantPulls("in an outage", "api", "web")
}

func TestSupportedExtraRequestsAreSentOnce(t *testing.T) {
	for _, mode := range accessModes {
		bubble(t, mode, func(t *testing.T) {
			s := startLayerSharing(t, mode)
			// The pull must find the background request running. If that is just ending, a second one is harmless.
			s.corp.When(origintest.HEAD, origintest.Of(s.base.Digest())).Delay(100 * time.Millisecond)
			s.wantPulls("at first", "api", "web", "api", "web")
			var got []string
			for _, r := range s.corp.Requests(origintest.Of(s.base.Digest())) {
				got = append(got, fmt.Sprint(r.Method, " ", r.Repo, " ", r.Status))
			}
			if want := "[GET team/api 206 HEAD team/web 200]"; fmt.Sprint(got) != want {
				t.Errorf("the requests for the shared layer were %v, want %s", got, want)
			}
		})
	}
}

func TestDeniedGETStaysDenied(t *testing.T) {
	for _, mode := range accessModes {
		for _, kind := range []extraRequest{blobHeads, blobRanges} {
			bubble(t, mode+"/"+kind.name, func(t *testing.T) {
				s := startLayerSharing(t, mode)
				s.corp.When(origintest.Repo("team/web"), origintest.Blob).Status(http.StatusForbidden)
				kind.answerWith(s.corp, http.StatusInternalServerError)
				s.fetchBase("web").refuses(t, http.StatusForbidden, "DENIED") // cached from another registry
				s.wantPulls("in another repository", "api")
				s.fetchBase("web").refuses(t, http.StatusForbidden, "DENIED") // cached from this one too
			})
		}
	}
}

func TestRevokedAccessEndsAtARegistryThatDeniesHEAD(t *testing.T) {
	for _, mode := range []string{sharedAccess, callerAccess} {
		bubble(t, mode, func(t *testing.T) {
			s := startLayerSharing(t, mode)
			blobHeads.answerWith(s.corp, http.StatusUnauthorized)
			s.wantPulls("at first", "api", "web")
			s.corp.Account("alice", "pass of alice", "team/api")
			s.close()
			time.Sleep(25 * time.Hour)
			s.open()
			s.fetchBase("web").refuses(t, http.StatusForbidden, "DENIED")
			s.wantPulls("after the revocation", "api")
			s.beginOutage()
			if a := s.fetchBase("web"); a.status < http.StatusBadRequest {
				t.Errorf("got %v in an outage, want the revoked layer to stay withheld", a)
			}
		})
	}
}

func TestWarmFetchesLayersAlthoughLookupsFail(t *testing.T) {
	for _, kind := range []extraRequest{referrerLists, attachmentTags} {
		for _, pins := range []bool{false, true} {
			bubble(t, fmt.Sprint(kind.name, "/pin=", pins), func(t *testing.T) {
				o := origintest.New()
				earlier := o.PutImage(repo, "latest", origintest.Spec{})
				w := inBubble(t, o)
				wantSuccess := func(want bool) {
					t.Helper()
					ends, _ := w.warms(admin.WarmOrder{Images: []string{"app:latest"}, Pin: pins})
					if end, ok := ends["docker.io/"+repo+":latest"]; !ok || (end.Error == "") != want {
						t.Fatalf("got %+v, want success: %t", ends, want)
					}
				}
				wantSuccess(true)
				img := o.PutImage(repo, "latest", origintest.Spec{Seed: 1})
				rule := kind.answerWith(o, http.StatusInternalServerError)
				time.Sleep(time.Minute)
				wantSuccess(false)
				wantSuccess(false) // A failed lookup must not be remembered as "there is no signature".
				for _, blob := range img.Blobs {
					if !w.store.Holds(blob.Digest) {
						t.Errorf("%s is missing, want every blob stored", blob.Digest)
					}
				}
				if list := w.admin("/api/v1/pins").body; pins && !bytes.Contains(list, []byte(earlier.Top.Digest.String())) {
					t.Errorf("the pins are %s, want the earlier image to stay pinned", list)
				}
				rule.End()
				wantSuccess(true)
			})
		}
	}
}

func TestTokenDenialsAffectOnlyTheirRepository(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			s := startLayerSharing(t, anonymousAccess)
			isPrivate := origintest.Where(func(r *origintest.Request) bool { return strings.Contains(r.Query, "private") })
			s.corp.When(origintest.Token, isPrivate).Status(status).Header("Content-Type", "text/html")
			for i := range 5 {
				if a := s.fetch(fmt.Sprint("private", i), "manifests/1"); a.status < http.StatusBadRequest {
					t.Errorf("got %v for a private image, want an error", a)
				}
				time.Sleep(time.Millisecond)
			}
			s.wantPulls("after the denials", "api")
		})
	}
}

func TestLayerThatANodeAlreadyHadIsServedInAnOutage(t *testing.T) {
	for _, isInRepository := range []bool{true, false} {
		bubble(t, fmt.Sprint("in the repository: ", isInRepository), func(t *testing.T) {
			s := startLayerSharing(t, callerAccess)
			s.wantPulls("at first", "api")
			if !isInRepository { // Anybody who may push can list another team's layer in a manifest.
				s.corp.When(origintest.Repo("team/web"), origintest.Of(s.base.Digest())).Status(http.StatusNotFound)
			}
			s.fetch("web", "manifests/1").is(t, http.StatusOK)
			time.Sleep(time.Second)
			s.beginOutage()
			s.fetch("web", "manifests/1").is(t, http.StatusOK)
			if a := s.fetchBase("web"); (a.status == http.StatusOK) != isInRepository {
				t.Errorf("got %v, want the layer only if the registry has confirmed it", a)
			}
		})
	}
}

func TestAnonymousRateLimitAsksForCredentials(t *testing.T) {
	for _, rejectsHeads := range []bool{false, true} {
		bubble(t, fmt.Sprint("HEAD is limited too: ", rejectsHeads), func(t *testing.T) {
			h := callers(t, false)
			h.registry.RateLimit(10, 6*time.Hour, "192.0.2.7")
			h.registry.Meter(origintest.Metering{PerAccount: true, RejectsHeads: rejectsHeads, Paid: []string{"alice"}})
			h.registry.Spend("", 10)
			const public = "/v2/corp.test/" + publicRepo + "/manifests/latest"
			if a := h.get(public); !strings.Contains(string(a.body), "corp.test limits pulls") {
				t.Errorf("got %v %s, want a message that names the limit", a, a.body)
			}
			h.get(public, "User-Agent", "tidepool/1.3.0", "Via", "1.1 site").is(t, http.StatusTooManyRequests)
			for _, path := range []string{public, secretAPI + "manifests/latest"} {
				a := h.get(path, "User-Agent", "containerd/v2.4.3")
				a.refuses(t, http.StatusUnauthorized, "UNAUTHORIZED")
				a.has(t, "Www-Authenticate", `Basic realm="tidepool"`)
				h.get(path, as("alice")...).is(t, http.StatusOK)
			}
			h.registry.When().Status(http.StatusServiceUnavailable)
			h.get(secretAPI+"blobs/"+h.img.Blobs[0].Digest.String()).is(t, http.StatusBadGateway)
		})
	}
}
