package scenario

import (
	"fmt"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// branch is a site whose upstream is the server of an office.
type branch struct {
	*office
	central *office
}

// newBranch connects a site to a central cache. If isOld, the link drops the headers that version 1.0.0 does not know.
func newBranch(t *testing.T, central *office, isOld bool) branch {
	link := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "10.0.0.1:5000"})
	link.Transport = central.client("10.7.0.1", "").http.Transport
	if isOld {
		link.ModifyResponse = func(r *http.Response) error {
			for _, name := range []string{"Tidepool-Scope", "Tidepool-Pull-Limit", "Tidepool-Pulls-Remaining"} {
				r.Header.Del(name)
			}
			return nil
		}
	}
	site := newOffice(t, "")
	site.net.Drop("hub.test:80")
	listener, err := site.net.Listen("hub.test:80")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: link}
	go func() { _ = server.Serve(listener) }() // until Close
	t.Cleanup(func() { _ = server.Close() })
	site.hub = central.hub
	site.images = 1000 // so that its images differ from those that the office publishes
	return branch{site, central}
}

func TestSitePullsWhatItsCentralCacheHas(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, arrange := range map[string]func(*origintest.Origin){
		"outage":        func(o *origintest.Origin) { o.When().Status(http.StatusServiceUnavailable) },
		"pull limit":    func(o *origintest.Origin) { o.Spend("", hubLimit) },
		"request limit": func(o *origintest.Origin) { o.Ban(1, time.Minute, time.Hour) },
	} {
		for _, isOld := range []bool{false, true} {
			bubble(t, fmt.Sprint(name, ", unmarked: ", isOld), func(t *testing.T) {
				b := newBranch(t, newOffice(t, ""), isOld)
				for i := range 6 {
					b.central.client("10.1.0.1", agentContainerd).pullsNew(fmt.Sprint("team/app:", i))
				}
				b.publish("team/uncached:1")
				arrange(b.hub)
				node := b.client("10.2.0.1", agentContainerd)
				for i := range 6 {
					for range 4 {
						time.Sleep(10 * time.Millisecond)
						if _, err := node.pull("team/uncached:1"); err == nil {
							t.Fatal("want the uncached image to fail")
						}
					}
					node.mustPull(fmt.Sprint("team/app:", i))
				}
			})
		}
	}
}

func TestBulkWorkAtASiteCountsAsBulk(t *testing.T) {
	t.Parallel()
	for spender, work := range map[string]func(branch){
		"network:10.4.0.3": func(b branch) { b.client("10.4.0.3", agentSkopeo).drains(6) },
		"tidepool": func(b branch) {
			for i := range 10 {
				b.publish(fmt.Sprint("library/base:", i))
				b.warm("", fmt.Sprintf(`{"images":["base:%d"]}`, i))
			}
		},
	} {
		bubble(t, spender, func(t *testing.T) {
			b := newBranch(t, newOffice(t, ""), false)
			b.hub.RateLimit(20, hubWindow, "192.0.2.7")
			b.central.client("10.1.0.1", agentContainerd).pullsNew("team/cached:1")
			node := b.client("10.2.0.1", agentContainerd)
			node.pullsNew("team/app:1")
			work(b)
			if top := officeDoc[health.Status](b.office, "/api/v1/status").Pulls.Spenders[0]; top.Client != spender || top.Pulls != 6 {
				t.Errorf("the site's largest spender is %+v, want %s with 6 pulls", top, spender)
			}
			wantTexts(t, b.admin("/healthz?verbose"), "11 of 20 pulls left") // one more is held for the office
			node.drains(11)
			b.stop()
			b.start()
			node.mustPull("team/cached:1")
		})
	}
}

func TestNoMarkRaisesAPriority(t *testing.T) {
	t.Parallel()
	bubble(t, "", func(t *testing.T) {
		o := newOffice(t, "")
		o.hub.RateLimit(10, hubWindow, "192.0.2.7")
		o.client("10.1.0.1", agentPodman).drain(1)
		o.client("10.4.0.3", agentSkopeo).drains(3)
		for _, mark := range []string{"background", "interactive"} {
			o.client("10.4.0.3", agentSkopeo, "Tidepool-Priority", mark).drains(0)
		}
	})
}

func TestCentralQuarantineAffectsOneImage(t *testing.T) {
	t.Parallel()
	for _, isOld := range []bool{false, true} {
		bubble(t, fmt.Sprint("unmarked: ", isOld), func(t *testing.T) {
			b := newBranch(t, newOffice(t, "admit: {rules: [{on: 'docker.io/**', age: 1h}]}\n"), isOld)
			node := b.client("10.2.0.1", agentContainerd)
			b.publish("team/a:1")
			node.mustPull("team/a:1")
			time.Sleep(time.Hour)
			b.publish("team/a:3")
			node.get("team/a:3").is(t, http.StatusForbidden)
			b.net.Drop("hub.test:80")
			node.mustPull("team/a:1")
		})
	}
}

func TestRefreshAtASiteReachesTheRegistry(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"", "tags: [{match: '**', fresh: forever}]\n"} {
		bubble(t, file, func(t *testing.T) {
			b := newBranch(t, newOffice(t, file), false)
			b.client("10.2.0.1", agentContainerd).pullsNew("team/app:1")
			time.Sleep(time.Minute)
			b.stop()
			b.start() // it no longer knows that its upstream is a cache
			want := b.publish("team/app:1").Top.Digest.String()
			if strings.Contains(file, "forever") {
				want = "did not revalidate the tag"
			}
			operator := b.client("127.0.0.1", "test", "Content-Type", "application/json")
			wantTexts(t, string(operator.send(http.MethodPost, "http://127.0.0.1:5001/api/v1/refresh", `{"image":"team/app:1"}`).body), want)
		})
	}
}

func TestConfigBlobDoesNotWaitForItself(t *testing.T) {
	t.Parallel()
	bubble(t, "over a slow link", func(t *testing.T) {
		o := origintest.New()
		s := siteOf(t, inBubble(t, o), 0)
		for i := range uint64(4) {
			img := o.PutImage(repo, fmt.Sprint(i), origintest.Spec{Seed: i, Layers: []origintest.Layer{{Size: 64, Form: origintest.Raw}}})
			s.get(manifestPath(fmt.Sprint(i))).is(t, http.StatusOK)
			if a := s.get(blobPath(img.Variants[0].Config.Digest)); a.status != http.StatusOK || a.took > time.Second {
				t.Errorf("config %d: status %d after %v of virtual time, want it without a delay", i, a.status, a.took)
			}
		}
	})
}
