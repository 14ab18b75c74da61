package scenario

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// These are examples of the promise that internal/test/sim/pullsim checks at random.

var withoutLogin = origintest.Where(func(r *origintest.Request) bool { return !r.Authorized() })

// withAccounts starts an office whose server has credentials for some users. more has further keys of the upstream.
func (k officeKind) withAccounts(t *testing.T, more string, users ...string) *office {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	var credentials []string
	for _, user := range users {
		credentials = append(credentials, "{username: "+user+", password_file: "+file+"}")
	}
	o := k.start(t, "upstreams: {docker.io: {cleartext_login: true, credentials: ["+strings.Join(credentials, ", ")+"]"+more+"}}\n")
	o.hub.RequireToken(origintest.TokenServer{})
	for _, user := range users {
		o.hub.Account(user, "secret")
	}
	return o
}

func (c *officeClient) mustPull(name string) {
	c.t.Helper()
	if _, err := c.pull(name); err != nil {
		c.t.Errorf("want the pull to work: %v", err)
	}
}

// pullsNew publishes an image and pulls it.
func (c *officeClient) pullsNew(name string) *origintest.Image {
	c.t.Helper()
	img := c.publish(name)
	c.mustPull(name)
	return img
}

func (o *office) isHealthy() {
	o.t.Helper()
	if health := o.admin("/healthz?verbose"); strings.Contains(health, "[~]") || strings.Contains(health, "[-]") {
		o.t.Fatalf("want no failed check, got\n%s", health)
	}
}

func TestAnonymousProbesAffectNoPull(t *testing.T) {
	t.Parallel()
	for name, arrange := range map[string]func(*origintest.Origin){
		"no anonymous pulls left": func(o *origintest.Origin) { o.Spend("", hubLimit) },
		"a bare 429": func(o *origintest.Origin) {
			o.When(origintest.Token, withoutLogin).Status(429).Header("Retry-After", "86400")
		},
		"a 401 page": func(o *origintest.Origin) {
			o.When(origintest.Token, withoutLogin).Status(401).Header("Content-Type", "text/html")
		},
	} {
		bubble(t, name, func(t *testing.T) {
			o := openOffice.withAccounts(t, "", "paid")
			o.hub.Meter(origintest.Metering{RejectsHeads: true, PerAccount: true, Paid: []string{"paid"}})
			node := o.client("10.2.0.1", agentContainerd)
			arrange(o.hub)
			node.pullsNew("acme/app:1")
			for began := time.Now(); o.hub.Count(origintest.Token, withoutLogin) == 0; time.Sleep(10 * time.Second) {
				if time.Since(began) > hubWindow {
					t.Fatal("want a probe for the image in use")
				}
			}
			o.isHealthy()
			var all sync.WaitGroup
			for i := range 20 {
				all.Go(func() { node.pullsNew(fmt.Sprint("acme/new:", i)) })
			}
			all.Wait()
		})
	}
}

func TestRejectedHeadBlocksOnlyThatAccountsManifests(t *testing.T) {
	t.Parallel()
	inEachOffice(t, "", func(t *testing.T, kind officeKind) {
		o := kind.withAccounts(t, ", credentials_together: true", "first", "second")
		o.hub.Meter(origintest.Metering{RejectsHeads: true, PerAccount: true})
		node := o.client("10.2.0.1", agentContainerd)
		node.pullsNew("acme/app:1")
		o.hub.Spend("first", hubLimit)
		node.pullsNew("acme/app:2")
		wantTexts(t, o.admin("/healthz?verbose"), "0 of 100 pulls left (first", "99 of 100 pulls left (second")

		o.hub.Spend("second", hubLimit)
		img := o.publish("acme/app:3")
		node.head("acme/app:3").is(t, http.StatusForbidden)
		node.request(http.MethodGet, "blobs", "acme/app:"+img.Blobs[0].Digest.String()).is(t, http.StatusOK)
		time.Sleep(10 * time.Minute)
		node.mustPull("acme/app:1")
		wantTexts(t, o.admin("/metrics"), "tidepool_tags_held_back 0\n")
	})
}

func TestClientsAreChargedByTheRegistrysCounter(t *testing.T) {
	t.Parallel()
	bubble(t, "a bot reads indexes at half a pull each", func(t *testing.T) {
		o := newOffice(t, "")
		o.hub.RateLimit(20, hubWindow, "192.0.2.7")
		o.hub.Meter(origintest.Metering{HalfPulls: true})
		ci := o.client("10.1.0.1", agentContainerd)
		bot := o.client("10.4.0.1", agentRenovate)
		ci.drain(2)
		for i := range 40 {
			o.publish(fmt.Sprint("library/base:", i), bothPlatforms...)
			bot.get(fmt.Sprint("library/base:", i))
		}
		if top := officeDoc[health.Status](o, "/api/v1/status").Pulls.Spenders[0]; top.Client != "network:10.4.0.1" || top.Pulls != 6 {
			t.Errorf("the largest spender is %+v, want the bot with its 6 pulls", top)
		}
		ci.drains(2 * 13)
	})
}

func TestExemptRepositoriesAreServedAtTheLimit(t *testing.T) {
	t.Parallel()
	for name, agent := range map[string]string{"no pulls left": agentPodman, "the share is spent": agentSkopeo} {
		bubble(t, name, func(t *testing.T) {
			o := newOffice(t, "")
			o.hub.RateLimit(10, hubWindow, "192.0.2.7")
			o.hub.Meter(origintest.Metering{Exempt: []string{"sponsored/a", "sponsored/b"}})
			c := o.client("10.1.0.1", agent)
			c.drain(hubLimit)
			c.pullsNew("sponsored/a:1")
			c.mustPull("sponsored/b:" + o.publish("sponsored/b:1").Top.Digest.String())
			c.drains(0)
		})
	}
}

func TestUnusedPullsAreLent(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		laptop, want int
		pause        time.Duration
	}{
		{"a sole client", 0, 20, 0}, {"beside a laptop", 1, 18, 0}, {"after a weekend", 3, 14, 60 * time.Hour},
		{"at most half is held back", 15, 10, 7 * time.Hour}, {"old needs are forgotten", 15, 20, 100 * time.Hour},
	} {
		bubble(t, c.name, func(t *testing.T) {
			o := newOffice(t, "")
			o.hub.RateLimit(20, hubWindow, "192.0.2.7")
			o.client("10.3.0.1", agentPodman).drain(c.laptop)
			o.stop()
			time.Sleep(c.pause)
			o.start()
			o.client("10.1.0.1", agentPodman).drains(c.want)
		})
	}
}

func TestEveryViewReportsDeniedPulls(t *testing.T) {
	t.Parallel()
	for remedy, arrange := range map[string]func(*office){
		"use credentials with a higher limit (": func(o *office) { o.client("10.1.0.1", agentPodman).drain(10) },
		"assign it a larger share":              func(o *office) { o.client("10.4.0.3", agentSkopeo).drain(10) },
	} {
		bubble(t, remedy, func(t *testing.T) {
			o := newOffice(t, "")
			o.hub.RateLimit(10, hubWindow, "192.0.2.7")
			arrange(o)
			wantTexts(t, o.admin("/api/v1/status"), "pulls_denied", remedy)
			wantTexts(t, o.admin("/healthz?verbose"), "[~] rate limit of docker.io: pulls are being denied", remedy)
			wantTexts(t, o.admin("/metrics"), `tidepool_upstream_pulls_denied{upstream="docker.io"} 1`)
			o.client("127.0.0.1", "test").send(http.MethodGet, "http://127.0.0.1:5001/healthz", "").is(t, http.StatusOK)
			time.Sleep(hubWindow)
			o.isHealthy()
		})
	}
}

func TestPublicImagesPullWithRejectedCredentials(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		bubble(t, fmt.Sprint(status), func(t *testing.T) {
			o := openOffice.withAccounts(t, "", "site")
			o.hub.Private("team/asked", "team/idle")
			o.hub.Behave(origintest.Manners{Hides: true})
			node := o.client("10.2.0.1", agentContainerd)
			tool := o.client("10.4.0.3", agentSkopeo) // its images are not in use, so nothing reconfirms them
			node.pullsNew("team/asked:1")
			tool.pullsNew("team/idle:1")
			o.hub.When(origintest.Token, origintest.Where((*origintest.Request).Authorized)).Status(status)
			time.Sleep(time.Hour)

			node.mustPull("team/asked:1")                           // an anonymous 404 is no deletion
			node.get("team/unknown:1").is(t, http.StatusBadGateway) // nor a reason to try another registry
			for i, pause := range []time.Duration{0, 25 * time.Hour, 7 * day} {
				time.Sleep(pause)
				node.pullsNew(fmt.Sprint("library/public:", i))
				node.mustPull("library/public:0")
				wantTexts(t, o.admin("/healthz?verbose"), "login refused")
			}
			if n := o.hub.Count(origintest.Repo("library/public")); n > 1000 {
				t.Errorf("%d requests for three images in eight days, want at most 1000", n)
			}
			o.hub.When().Status(http.StatusServiceUnavailable)
			time.Sleep(time.Hour)
			tool.get("team/idle:1").is(t, http.StatusBadGateway)
			node.get("team/asked:1").is(t, http.StatusBadGateway)
		})
	}
}

func TestCallersRejectedCredentialsAreNotRetriedAnonymously(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "upstreams: {docker.io: {access: caller, cleartext_login: true}}\n")
		o.hub.RequireToken(origintest.TokenServer{})
		o.publish("library/public:1")
		o.client("127.0.0.1", agentPodman, "Authorization", "Basic YW5uOndyb25n").get("library/public:1").is(t, http.StatusForbidden)
		if all := o.hub.Requests(origintest.Token); len(all) != 1 || !all[0].Authorized() {
			t.Errorf("want one token request, with the caller's credentials; got %+v", all)
		}
	})
}

func TestDeletionsAreNotMistakenForOutages(t *testing.T) {
	t.Parallel()
	for name, repos := range map[string][]string{"one repository": {"team/a"}, "all controls deleted": {"team/a", "team/b", "other/c"}} {
		inEachOffice(t, name, func(t *testing.T, kind officeKind) {
			o := kind.withAccounts(t, "", "site")
			unscoped := origintest.Where(func(r *origintest.Request) bool { return !strings.Contains(r.Query, "scope=") })
			o.hub.When(origintest.Token, unscoped).Status(http.StatusUnauthorized)
			node := o.client("10.2.0.1", agentContainerd)
			for _, repo := range repos {
				o.hub.Delete(repo, node.pullsNew(repo+":1").Top.Digest)
				o.publish(repo + ":2")
			}
			time.Sleep(10 * time.Minute)
			node.head("team/a:1").is(t, http.StatusNotFound)
			node.head("team/a:typo").is(t, http.StatusNotFound)
			wantTexts(t, o.admin("/healthz?verbose"), "[+] upstream docker.io")
		})
	}
}

func TestDeniedTagLeavesItsRepositoryAlone(t *testing.T) {
	t.Parallel()
	for _, users := range [][]string{nil, {"site"}} {
		inEachOffice(t, fmt.Sprint(users), func(t *testing.T, kind officeKind) {
			o := kind.withAccounts(t, "", users...)
			node := o.client("10.2.0.1", agentContainerd)
			node.pullsNew("team/app:good")
			time.Sleep(time.Minute)
			bad := node.pullsNew("team/app:bad").Top.Digest
			time.Sleep(10 * time.Minute)
			o.hub.When(origintest.Of(bad)).Status(http.StatusForbidden)
			node.head("team/app:bad").is(t, http.StatusForbidden)

			o.hub.When().Status(http.StatusServiceUnavailable)
			node.mustPull("team/app:good")
			node.head("team/app:bad").is(t, http.StatusForbidden)
			if node.get("team/app:"+bad.String()).status == http.StatusOK {
				t.Error("want the denied image to stay denied by digest during an outage")
			}
			o.hub.Heal()
			time.Sleep(time.Minute)
			node.mustPull("team/app:bad")
		})
	}
}

func TestMissingTagIsCachedNoLongerThanItsTTL(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		node := newOffice(t, "tags: [{match: '**', fresh: never}]\n").client("10.2.0.1", agentContainerd)
		node.head("team/app:1").is(t, http.StatusNotFound)
		node.pullsNew("team/app:1")
	})
}

func TestApptainerGetsTheDigestItWasTold(t *testing.T) {
	t.Parallel()
	bubble(t, "in the reserve", func(t *testing.T) {
		o := newOffice(t, "")
		c := o.client("10.2.0.1", "Apptainer/1.4.0 (Linux amd64) Go/1.23.6 go-containerregistry/v0.20.3")
		c.pullsNew("team/app:1")
		o.hub.Spend("", 95)
		o.publish("team/app:1")
		time.Sleep(10 * time.Minute)
		told := c.head("team/app:1").header.Get("Docker-Content-Digest")
		c.get("team/app:1").has(t, "Docker-Content-Digest", told)
	})
}

func TestFailedBackgroundWorkFailsNoPull(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "")
		o.hub.When(origintest.Repo("team/broken")).Status(http.StatusInternalServerError)
		for i := range 3 {
			time.Sleep(time.Millisecond)
			o.warm("", fmt.Sprintf(`{"images":["team/broken:%d"]}`, i))
		}
		wantTexts(t, o.admin("/healthz?verbose"), "next retry at")
		o.client("10.2.0.1", agentContainerd).pullsNew("team/app:1")
	})
}
