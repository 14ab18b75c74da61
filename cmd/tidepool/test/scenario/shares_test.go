package scenario

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/reports"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// drain has a client fetch the manifests of new images until it is refused, or has got the most. It returns how many it got.
func (c *officeClient) drain(most int) (got int, refusal answered) {
	for ; got < most; got++ {
		name := fmt.Sprintf("library/many%d:1", c.images) // as tags of one repository, they would make it a crawler
		c.publish(name)
		if a := c.get(name); a.status != http.StatusOK {
			return got, a
		}
	}
	return got, refusal
}

// drains checks how many pulls a client gets before it is refused, and what the refusal says.
func (c *officeClient) drains(want int, says ...string) {
	c.t.Helper()
	got, refusal := c.drain(2 * hubLimit)
	if got != want {
		c.t.Errorf("%s got %d pulls, want %d; %s", c.agent, got, want, refusal.body)
	}
	wantTexts(c.t, string(refusal.body), says...)
}

func wantTexts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in\n%s", part, text)
		}
	}
}

// admin returns a document of the admin API as this host gets it.
func (o *office) admin(path string) string {
	synctest.Wait() // a request is counted after its response
	return string(o.client("127.0.0.1", "test").send(http.MethodGet, "http://127.0.0.1:5001"+path, "").body)
}

// warm gives an order to fetch images, and returns the answer.
func (o *office) warm(query, order string) string {
	operator := o.client("127.0.0.1", "test", "Content-Type", "application/json")
	return string(operator.send(http.MethodPost, "http://127.0.0.1:5001/api/v1/warm"+query, order).body)
}

func officeDoc[D any](o *office, path string) (doc D) {
	o.t.Helper()
	if err := json.Unmarshal([]byte(o.admin(path)), &doc); err != nil {
		o.t.Fatalf("%s: %v", path, err)
	}
	return doc
}

func TestSharesOfPullLimit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "alone, a copier stops at the reserve", func(t *testing.T) {
		o := newOffice(t, "")
		o.client("10.4.0.3", agentSkopeo).drains(90, "limits pulls of network:10.4.0.3 until 2000-01-01T06:00:00Z", "reserve")
		o.client("10.1.0.1", agentPodman).drains(10, "limits pulls of 192.0.2.7")
	})
	bubble(t, "alone, any other client gets everything", func(t *testing.T) {
		newOffice(t, "").client("10.4.0.3", "curl/8.5.0").drains(100, "limits pulls of 192.0.2.7")
	})
	bubble(t, "among others", func(t *testing.T) {
		o := newOffice(t, "")
		ci, copier := o.client("10.1.0.1", agentPodman), o.client("10.4.0.3", agentSkopeo)
		ci.drain(25)
		time.Sleep(2 * 24 * time.Hour) // a weekend
		copier.drains(30, "limits pulls of network:10.4.0.3 until 2000-01-03T06:00:00Z", "(30 of 100)", "ask the operator for a share")
		o.stop()
		o.start()
		copier.drains(0, "(30 of 100)")
		o.client("10.4.0.2", agentTrivy).drains(8)
		o.client("10.4.0.3", agentContainerd).drains(20, "kept for other clients") // another User-Agent is no other client
		ci.drains(42, "limits pulls of 192.0.2.7")
		time.Sleep(hubWindow)
		copier.drains(30)
	})
	bubble(t, "concurrent requests", func(t *testing.T) {
		o := newOffice(t, "")
		o.client("10.1.0.1", agentPodman).drain(1)
		o.hub.When(origintest.Manifest).Delay(100 * time.Millisecond)
		copier := o.client("10.4.0.3", agentSkopeo)
		var all sync.WaitGroup
		for i := range 100 {
			o.publish(fmt.Sprintf("library/python:%d", i))
			all.Go(func() { copier.get(fmt.Sprintf("library/python:%d", i)) })
		}
		all.Wait()
		if copier.pulls != 30 {
			t.Errorf("the copier got %d pulls, want 30", copier.pulls)
		}
	})
}

// A client's refusal is its own, even if another client has joined its request.
func TestRefusalIsNotPassedOn(t *testing.T) {
	t.Parallel()
	bubble(t, "new and moved tags", func(t *testing.T) {
		o := newOffice(t, "upstreams: {docker.io: {shares: [{who: 'network:10.4.0.3', share: 0%}]}}\n")
		ci, copier := o.client("10.1.0.1", agentPodman), o.client("10.4.0.3", agentSkopeo)
		ci.drain(1)
		o.hub.When(origintest.Manifest).Delay(500 * time.Millisecond)
		for range 2 {
			img := o.publish("acme/app:main")
			time.Sleep(10 * time.Minute)
			var first sync.WaitGroup
			first.Go(func() { copier.get("acme/app:main") })
			time.Sleep(100 * time.Millisecond)
			ci.get("acme/app:main").brings(t, img.Top.Content)
			first.Wait()
		}
	})
}

func TestConfiguredShares(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "set aside, and a cap", func(t *testing.T) {
		o := newOffice(t, "upstreams: {docker.io: {shares: [{who: 'network:10.1.0.0/16', share: 70%}, {who: 'network:10.4.0.3', share: 10%}]}}\n")
		o.client("10.3.0.1", agentPodman).drains(20, "set aside")
		o.client("10.4.0.3", agentSkopeo).drains(10, "limits pulls of network:10.4.0.3 until", "configured share")
		o.client("10.4.0.3", agentSkopeo, "X-Forwarded-For", "10.1.0.1").drains(0, "network:10.4.0.3")
		o.client("10.3.0.2", agentPodman).drains(0, "set aside")
		o.client("10.1.0.1", agentPodman).drain(40)
		o.client("10.1.0.2", agentSkopeo).drains(30)
	})
}

func TestWhoCountsAsOneClient(t *testing.T) {
	t.Parallel()
	users, annsLogin := filepath.Join(t.TempDir(), "users"), "Basic "+base64.StdEncoding.EncodeToString([]byte("ann:secret"))
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err = errors.Join(err, os.WriteFile(users, append([]byte("ann:"), hash...), 0o600)); err != nil {
		t.Fatal(err)
	}
	bubble(t, "identity, else address", func(t *testing.T) {
		o := newOffice(t, "access: {trusted_proxies: 10.9.0.1, htpasswd: '"+users+"'}\n")
		o.hub.RateLimit(20, hubWindow, "192.0.2.7")
		o.client("10.1.0.1", agentPodman).drain(1)
		o.client("10.4.0.3", agentSkopeo).drains(6)
		for _, header := range []string{"X-Forwarded-For", "X-Real-IP", "Forwarded", "CF-Connecting-IP"} {
			o.client("10.4.0.3", agentSkopeo, header, "10.1.0.1").drains(0, "network:10.4.0.3")
		}
		o.client("10.9.0.1", agentSkopeo, "X-Forwarded-For", "10.1.0.1, 10.4.0.3").drains(0, "network:10.4.0.3")
		o.client("10.3.0.1", agentPodman, "Authorization", annsLogin).drain(6)
		o.client("10.3.0.2", agentPodman, "Authorization", annsLogin).drains(6, "limits pulls of user:ann until")
		want := []upstream.Spender{{Client: "user:ann", Pulls: 12}, {Client: "network:10.4.0.3", Pulls: 6}, {Client: "network:10.1.0.1", Pulls: 1}}
		got := officeDoc[health.Status](o, "/api/v1/status").Pulls.Spenders
		if !slices.EqualFunc(got, want, func(a, b upstream.Spender) bool { return a.Client == b.Client && a.Pulls == b.Pulls }) {
			t.Errorf("the spenders are %+v, want %+v", got, want)
		}
		remote := string(o.client("10.3.0.9", "test").send(http.MethodGet, "http://127.0.0.1:5001/api/v1/status", "").body)
		wantTexts(t, remote, "network:10.4.0.0/24", "user:*")
		if strings.Contains(remote, "10.4.0.3") || strings.Contains(remote, "user:ann") {
			t.Errorf("another host is shown clients, although there are no rules: %s", remote)
		}
	})
}

func TestHeldBackTags(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "after warm has reached the reserve", func(t *testing.T) {
		o := newOffice(t, "tags: [{match: '**/*:main', fresh: never}, {match: '**', fresh: 5m}]\n")
		logged, logs := observer.New(zap.WarnLevel)
		o.stop()
		o.log = zap.New(logged)
		o.start()
		o.hub.RateLimit(20, hubWindow, "192.0.2.7")
		node := o.client("10.2.0.1", agentContainerd)
		pulls := func(name string, want *origintest.Image) {
			t.Helper()
			if got, err := node.pull(name); err != nil || got != want.Top.Digest.String() {
				t.Errorf("%s is %s, %v; want %s", name, got, err, want.Top.Digest)
			}
		}
		old := o.publish("acme/app:stable")
		pulls("acme/app:stable", old)
		pulls("acme/app:main", o.publish("acme/app:main"))
		for i := range 10 {
			o.publish(fmt.Sprintf("library/base:%d", i), bothPlatforms...)
		}
		const cost = `"state":"cost","registry":"docker.io","pulls":20,"limit":20,"remaining":18,"reserve":2}`
		wantTexts(t, o.warm("", `{"images":["base:*"],"dry_run":true}`), cost)
		first, _, _ := strings.Cut(o.warm("?cost=true", `{"images":["base:*"]}`), "\n")
		wantTexts(t, first, cost)
		// A pull in flight counts twice if another response already includes it, so parallel downloads may stop short of the reserve.
		for again := 0; again < 3 && o.counted() < 18; again++ {
			o.warm("", `{"images":["base:*"]}`)
		}
		if o.counted() != 18 || logs.FilterMessageSnippet("down to its reserve").Len() != 1 {
			t.Errorf("%d pulls were counted, want 18 and one warning; %v", o.counted(), logs.All())
		}

		time.Sleep(10 * time.Minute)
		pulls("acme/app:main", o.publish("acme/app:main"))
		moved := o.publish("acme/app:stable")
		pulls("acme/app:stable", old)
		wantTexts(t, o.admin("/api/v1/status"), "docker.io/acme/app:stable", "only the reserve is left", `"warm"`)
		wantTexts(t, o.admin("/healthz?verbose"), "1 held back to save pulls")
		if health := o.admin("/healthz?verbose"); strings.Contains(health, "acme/app") {
			t.Errorf("want no image's name in /healthz: %s", health)
		}
		wantTexts(t, o.admin("/metrics"), "tidepool_tags_held_back 1\n")
		time.Sleep(hubWindow - 15*time.Minute)
		pulls("acme/app:stable", old)
		time.Sleep(10 * time.Minute)
		pulls("acme/app:stable", moved)
		wantTexts(t, o.admin("/metrics"), "tidepool_tags_held_back 0\n")
	})
}

// With a configured or a learned rate, a flood of requests must leave room for a new image.
func TestRequestRateIsShared(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, c := range []struct{ name, file, agent string }{
		{"configured, Renovate", "upstreams: {docker.io: {requests: 100/m}}\n", agentRenovate},
		{"configured, an unknown client", "upstreams: {docker.io: {requests: 100/m}}\n", "curl/8.5.0"},
		{"learned", "", "curl/8.5.0"},
	} {
		bubble(t, c.name, func(t *testing.T) {
			o := newOffice(t, c.file)
			o.hub.RequireToken(origintest.TokenServer{})
			ci, bot := o.client("10.1.0.1", agentContainerd), o.client("10.4.0.1", c.agent)
			ci.drain(1)
			o.hub.Ban(100, time.Minute, time.Minute)
			if c.file == "" {
				o.hub.Ban(5, time.Second, time.Second)
			}
			for i := range 200 {
				o.hub.Tag(fmt.Sprintf("library/base%d", i%20), fmt.Sprint(i), o.publish(fmt.Sprintf("library/base%d:", i%20)).Top.Digest)
			}
			var flood sync.WaitGroup
			for worker := range 40 {
				flood.Go(func() {
					for i := worker; i < 200; i += 40 {
						bot.head(fmt.Sprintf("library/base%d:%d", i%20, i))
					}
				})
			}
			time.Sleep(20 * time.Second)
			for i := range 5 {
				name, began := fmt.Sprintf("acme/app%d:1", i), time.Now()
				o.publish(name, bothPlatforms...)
				if _, err := ci.pull(name); err != nil || c.file != "" && time.Since(began) > 0 {
					t.Errorf("after %v: %v; want the image, and with a configured rate at once", time.Since(began), err)
				}
			}
			flood.Wait()
			if c.file != "" {
				wantTexts(t, string(bot.get("library/base0:none").body), "limits requests of network:10.4.0.1 until")
			}
		})
	}
}

// Manifests are fetched by the owners of their repositories, so a client spends at all members. It still has one share.
func TestSharesInCluster(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	o := origintest.New()
	o.RateLimit(hubLimit, hubWindow, "192.0.2.7")
	all := membersOf(t, o, 3, "access: {trusted_proxies: 127.0.0.1}\n")
	spent := func(w *pool, client string) (n int) {
		for _, s := range w.registries().Spenders() {
			if s.Client == "network:"+client {
				n += s.Pulls
			}
		}
		return n
	}
	images := 0
	drain := func(client, agent string, most int) (got int, refusal answered) {
		for ; got < most; got++ {
			images++
			name := fmt.Sprintf("library/app%d", images)
			o.PutImage(name, "1", origintest.Spec{Seed: uint64(images), Layers: []origintest.Layer{{Size: 64, Form: origintest.Raw}}})
			if a := all[images%3].get("/v2/"+name+"/manifests/1", "User-Agent", agent, "X-Forwarded-For", client); a.status != http.StatusOK {
				return got, a
			}
		}
		return got, refusal
	}
	awaitSpent := func(client string, want int) {
		t.Helper()
		for _, w := range all {
			for deadline := time.Now().Add(time.Minute); spent(w, client) != want; time.Sleep(10 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("%s knows of %d pulls by %s, want %d", w.cluster.Name, spent(w, client), client, want)
				}
			}
		}
	}
	drain("10.1.0.1", agentPodman, 1)
	awaitSpent("10.1.0.1", 1)
	// Members report pulls in the background. Without waiting for each report, the copier would get more the busier the host is.
	var got int
	var refusal answered
	for got < hubLimit {
		var n int
		if n, refusal = drain("10.4.0.3", agentSkopeo, 1); n == 0 {
			break
		}
		got++
		awaitSpent("10.4.0.3", got)
	}
	wantTexts(t, string(refusal.body), "limits pulls of network:10.4.0.3 until")
	if got != 30 {
		t.Errorf("the copier got %d pulls, want 30", got)
	}
	for range 6 { // at the owner and at other members
		_, refusal = drain("10.4.0.3", agentSkopeo, 1)
		wantTexts(t, string(refusal.body), "ask the operator for a share")
	}
	if n, refusal := drain("10.1.0.1", agentPodman, 45); n != 45 {
		t.Errorf("CI got %d pulls, want 45: %s", n, refusal.body)
	}
	if report := docOf[reports.Report](t, all[0], "/api/v1/report"); int(report.Sum.Spent) != 46+got || report.Sum.Saved.Pulls != 0 {
		t.Errorf("the report has %+v, want %d pulls spent and none saved", report.Sum, 46+got)
	}
}

// containerd's HEAD request and the GET request for an index are free, so they succeed before the share denies the image.
func TestImageThatAZeroShareDeniesIsNotPutInUse(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{agentContainerd, agentPodman} {
		bubble(t, agent, func(t *testing.T) {
			o := newOffice(t, "upstreams: {"+noShare+"}")
			tool, guest := o.client("10.1.0.1", "curl/8.5.0"), o.client("10.4.0.3", agent)
			tool.drain(1)
			o.publish("library/single:1")
			o.publish("library/multi:1", "linux/amd64", "linux/arm64")
			byDigest := o.publish("library/pinned:1", "linux/amd64").Top.Digest.String()
			tool.get("library/multi:1").is(t, http.StatusOK)
			tool.get("library/pinned:1").is(t, http.StatusOK)
			for _, name := range []string{"library/single:1", "library/multi:1", "library/pinned:" + byDigest} {
				if _, err := guest.pull(name); err == nil {
					t.Errorf("%s was pulled, want it denied", name)
				}
			}
			time.Sleep(time.Hour)
			if spent := o.counted() - 1; spent != 0 {
				t.Errorf("%d pulls were counted, want none", spent)
			}
			o.hasInUse(0)
		})
	}
}

func TestImageThatAZeroShareGetsIsInUseUnderItsTag(t *testing.T) {
	t.Parallel()
	for _, agent := range []string{agentContainerd, agentPodman} {
		bubble(t, agent, func(t *testing.T) {
			o := newOffice(t, "upstreams: {"+noShare+"}")
			tool, guest := o.client("10.1.0.1", "curl/8.5.0"), o.client("10.4.0.3", agent)
			o.publish("library/single:1")
			multi := o.publish("library/multi:1", "linux/amd64")
			for _, name := range []string{"library/single:1", "library/multi:1", "library/multi:" + multi.Manifests[0].Digest.String()} {
				tool.get(name).is(t, http.StatusOK)
			}
			guest.mustPull("library/single:1")
			guest.mustPull("library/multi:1")
			time.Sleep(time.Hour)
			o.hasInUse(2)
			o.publish("library/single:1")
			o.publish("library/multi:1", "linux/amd64")
			time.Sleep(time.Hour)
			guest.mustPull("library/single:1") // a digest in use would now be a further image
			guest.mustPull("library/multi:1")
			time.Sleep(time.Hour)
			o.hasInUse(2)
		})
	}
}

func TestImageThatAUsedUpShareDeniesIsCompleted(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "upstreams: {docker.io: {shares: [{who: 'network:10.4.0.3', share: 1%}]}}")
		o.client("10.4.0.3", "curl/8.5.0").drains(1)
		o.publish("library/app:1")
		node := o.client("10.4.0.3", agentContainerd)
		if _, err := node.pull("library/app:1"); err == nil {
			t.Fatal("the image was pulled, want it denied")
		}
		time.Sleep(time.Hour)
		node.mustPull("library/app:1")
	})
}

// hasInUse checks how many images are in use.
func (o *office) hasInUse(want int) {
	o.t.Helper()
	if got := cmp.Or(officeDoc[health.Status](o, "/api/v1/status").Outage, &cache.InUseReport{}); got.InUse != want {
		o.t.Errorf("%d images are in use, want %d: %+v", got.InUse, want, got)
	}
}
