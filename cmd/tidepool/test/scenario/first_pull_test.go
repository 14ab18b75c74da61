package scenario

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// withoutCompletion leaves only the downloads that a pull itself causes.
func withoutCompletion(s deployed.Settings) { s.In("in_use")["complete"] = "never" }

func withPrefetch(s deployed.Settings) {
	s["in_use"] = deployed.Settings{"complete": "always", "prefetch": true}
}

func withPrice(s deployed.Settings) { s.In("uplink")["price"] = 0.09 }

func withRequestLimit(s deployed.Settings) { s.In("upstreams", "docker.io")["requests"] = "3000/m" }

func TestFirstPullTakesTheFewestRoundTrips(t *testing.T) {
	testenv.Slow(t)
	// The token, the tag, the index and the manifest take one each, and the configuration and the layers two. New connections add two.
	for _, c := range []struct {
		name       string
		members    int
		settings   func(deployed.Settings)
		idle, busy int
	}{
		{"one server", 1, withoutCompletion, 10, 8},
		{"with prefetching", 1, withPrefetch, 8, 6},
		{"three members", 3, withoutCompletion, 12, 8},
		{"five members", 5, withoutCompletion, 13, 13}, // a member that owned nothing of the previous image is still idle
	} {
		bubble(t, c.name, func(t *testing.T) {
			testenv.ExtendedUnless(t, c.members <= 3)
			s := newDistantSite(t, c.members, c.settings)
			for range c.members { // the owners vary
				s.rest()
				for _, most := range []int{c.idle, c.busy} {
					img := s.publish(likeNginx...)
					if got := s.pull(img); got > most {
						t.Errorf("the largest layer began after %d round trips, want at most %d", got, most)
					}
					s.checkNothingExtra(img)
				}
			}
		})
	}
}

func TestFirstPullOverlapsTheVisibilityCheck(t *testing.T) {
	testenv.Slow(t)
	for members, most := range map[int]int{1: 11, 3: 15} {
		bubble(t, fmt.Sprint(members, " members"), func(t *testing.T) {
			users, err := accounts.SetUser(nil, "ann", "secret")
			files := deployed.Launcher{T: t, Dir: t.TempDir()}
			files.Must(err)
			s := newDistantSite(t, members, withoutCompletion, func(s deployed.Settings) {
				s["access"] = deployed.Settings{"htpasswd": files.SecretFile("users", string(users)), "pull_private": "users"}
				s.In("upstreams", "docker.io")["credentials"] = []deployed.Settings{
					{"username": distantAccount, "password_file": files.SecretFile("password", distantPassword)},
				}
			})
			for range members { // the owners vary
				s.rest()
				if got := s.pull(s.publish(likeNginx...)); got > most {
					t.Errorf("the largest layer began after %d round trips, want at most %d", got, most)
				}
			}
		})
	}
}

func TestOnlyAMissingLayerStartsEarlyDownloads(t *testing.T) {
	testenv.Slow(t)
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members, " members"), func(t *testing.T) {
			s := newDistantSite(t, members, withoutCompletion)
			for _, c := range []struct {
				name, agent string
				steps       int  // of the tag, the index, the manifest and the configuration
				mayConnect  bool // before it needs to
			}{
				{"a poller", "crane/0.22", 1, false},
				{"a node that has the image", agentContainerd, 1, false},
				{"a scanner", "trivy/0.60", 4, false},
				{"a builder", "buildkit/v0.20", 4, true},
				{"a node that has the layers", agentContainerd, 4, true},
			} {
				s.rest()
				img := s.publish(likeNginx...)
				s.requestFirst(c.steps, img, c.agent)
				time.Sleep(time.Minute)
				if n := s.layerRequests(img); n > 0 {
					t.Errorf("%s has caused %d requests for layers", c.name, n)
				}
				if n := s.unusedConnections(); n > 0 && !c.mayConnect {
					t.Errorf("%s has caused %d connections that carried no request", c.name, n)
				}
			}
		})
	}
}

func TestPrefetchingStartsLayersOnlyForRuntimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1, withPrefetch)
		for agent, wantsLayers := range map[string]bool{"trivy/0.60": false, "buildkit/v0.20": false, agentContainerd: true} {
			img := s.publish(likeNginx...)
			s.requestFirst(4, img, agent)
			if n := s.layerRequests(img); n > 0 != wantsLayers {
				t.Errorf("%s has caused %d requests for layers by the time it has the configuration", agent, n)
			}
		}
	})
}

func TestCompletionStillFetchesWhatANodeHasSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1)
		img := s.publish(likeNginx...)
		s.requestFirst(4, img, agentContainerd)
		if n := s.layerRequests(img); n > 0 {
			t.Errorf("%d layers were requested during the pull", n)
		}
		time.Sleep(time.Hour)
		s.checkNothingExtra(img)
	})
}

func TestEarlyConnectionsDoNotOutliveAPull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 3, withoutCompletion)
		s.rest()
		s.requestFirst(3, s.publish(likeNginx...), agentContainerd)
		time.Sleep(10 * time.Second)
		if s.unusedConnections() == 0 {
			t.Fatal("no connection was opened early")
		}
		s.rest()
		if n := s.hub.OpenConns(); n > 0 {
			t.Errorf("%d connections are still open", n)
		}
		time.Sleep(10 * time.Minute)
		if dials, requests := s.dials.Load(), s.hub.Count(); dials > 0 || requests > 0 {
			t.Errorf("the idle cluster has opened %d connections and sent %d requests", dials, requests)
		}
	})
}

func TestNothingIsSpentEarlyOnAMeteredLink(t *testing.T) {
	testenv.Slow(t)
	for name, metered := range map[string]func(deployed.Settings){"a price": withPrice, "a request limit": withRequestLimit} {
		for _, members := range []int{1, 3} {
			bubble(t, fmt.Sprintf("%s, %d members", name, members), func(t *testing.T) {
				s := newDistantSite(t, members, withPrefetch, metered)
				s.rest()
				img := s.publish(likeNginx...)
				s.requestFirst(3, img, agentContainerd)
				time.Sleep(5 * distantRoundTrip)
				if dials, tokens := s.dials.Load(), s.hub.Count(origintest.Token); dials != 2 || tokens != 1 {
					t.Errorf("the manifests took %d connections and %d tokens, want 2 and 1", dials, tokens)
				}
				s.get(agentContainerd, http.MethodGet, img.blobPath(img.Variants[0].Config))
				s.get(agentContainerd, http.MethodGet, img.blobPath(img.Variants[0].Layers[0]))
				time.Sleep(10 * distantRoundTrip)
				first := s.hub.Requests(origintest.CDN, origintest.Of(img.Variants[0].Layers[0].Digest))[0]
				isEarly := origintest.Where(func(r *origintest.Request) bool { return r.Time.Before(first.Time) })
				if early, all := s.layerRequests(img, isEarly), s.layerRequests(img); early != 1 || all > 4 {
					t.Errorf("%d layers were requested before the first one began, and %d in all; want 1, and at most three more", early, all)
				}
			})
		}
	}
}

func TestRequestedLayerGetsTheOnlyDownloadSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1, withoutCompletion, func(s deployed.Settings) { s.In("upstreams", "docker.io")["fetches"] = 1 })
		img := s.publish(likeNginx...)
		s.requestFirst(4, img, agentContainerd)
		began := time.Now()
		s.get(agentContainerd, http.MethodGet, img.blobPath(img.Variants[0].Layers[0]))
		if took := time.Since(began); took >= 3*distantRoundTrip {
			t.Errorf("the layer took %v, want two round trips", took)
		}
	})
}

func TestFirstPullPassesMembersThatDoNotKnowNotices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 3, withoutCompletion)
		s.rejectsNotices.Store(true)
		img := s.publish(likeNginx...)
		s.pull(img)
		s.checkNothingExtra(img)
		if s.notices.Load() == 0 {
			t.Error("no member was told")
		}
	})
}

func TestCachedImageCausesNoNotices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 3, withoutCompletion)
		img := s.publish(likeNginx...)
		s.pull(img)
		s.notices.Store(0)
		s.members[0], s.members[1] = s.members[1], s.members[0]
		s.pull(img)
		if n := s.notices.Load(); n > 0 {
			t.Errorf("the second pull has sent %d notices", n)
		}
	})
}

func TestOnlyRedirectedBlobRequestsUseHTTP2(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1, withoutCompletion)
		protocol := func() string {
			img := s.publish(largeSize)
			s.pull(img)
			return s.hub.Requests(origintest.Blob, origintest.Ref(img.Variants[0].Layers[0].Digest.String()))[0].Proto
		}
		if got := protocol(); got != "HTTP/2.0" {
			t.Errorf("a registry that redirects was asked by %s", got)
		}
		if n := s.hub.Count(origintest.CDN, origintest.Where(func(r *origintest.Request) bool { return r.Proto != "HTTP/1.1" })); n > 0 {
			t.Errorf("the CDN got %d requests by HTTP/2", n)
		}
		s.hub.RedirectBlobs("", 0)
		protocol() // this shows that the registry sends layers itself
		s.hub.RedirectBlobs("https://"+distantCDN, time.Hour)
		if got := protocol(); got != "HTTP/1.1" {
			t.Errorf("a registry that redirects only some layers was asked by %s", got)
		}
	})
}

func TestSmallBlobsLeaveTheLargeOnesConnectionsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1, withoutCompletion)
		s.rest()
		s.pull(s.publish(largeSize))
		if n := s.usedConnections.Load(); n != 4 {
			t.Errorf("%d connections were used, want one each for the token, the registry, the configuration and the layer", n)
		}
	})
}

func TestPrefetchLastsWhileAClientReadsEarlierLayers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newDistantSite(t, 1, withoutCompletion)
		img := s.publish(largeSize, largeSize, largeSize)
		layers := img.Variants[0].Layers
		s.hub.When(origintest.CDN, origintest.Of(layers[1].Digest)).Pace(largeSize / 20)
		s.hub.When(origintest.CDN, origintest.Of(layers[2].Digest)).Pace(largeSize / 30)
		s.requestFirst(4, img, agentContainerd)
		for _, layer := range layers {
			s.get(agentContainerd, http.MethodGet, img.blobPath(layer))
		}
		s.checkNothingExtra(img)
	})
}

func TestLimitedConnectionsStillGetParallelRanges(t *testing.T) {
	testenv.Slow(t)
	const size, rate = 20 << 20, 1e6
	for _, c := range []struct {
		name          string
		settings      func(deployed.Settings)
		rejectsRanges bool
		isExact       bool // no request may be cut short
		speedup       float64
	}{
		{"by default", withoutCompletion, false, false, 1.9},
		{"with a price", withPrice, false, true, 1.9},
		{"with a price, from a CDN without ranges", withPrice, true, false, 0.9},
	} {
		bubble(t, c.name, func(t *testing.T) {
			s := newDistantSite(t, 1, c.settings)
			s.hub.Pace(rate)
			if c.rejectsRanges {
				s.hub.When(origintest.CDN, origintest.Ranged).Status(http.StatusNotImplemented)
			}
			img := s.publish(size)
			began := time.Now()
			s.pull(img)
			if speedup := size / rate / time.Since(began).Seconds(); speedup < c.speedup {
				t.Errorf("the pull was %.1f times as fast as one connection, want %v", speedup, c.speedup)
			}
			layer := img.Variants[0].Layers[0].Digest
			if !c.isExact {
				return
			}
			for _, r := range s.hub.Requests(origintest.CDN, origintest.Of(layer)) {
				if r.Status != http.StatusPartialContent {
					t.Errorf("a request had no range, so it was cut short after %d bytes", r.Bytes)
				}
			}
			if n, ranged := s.hub.Sent(layer).Repeated(), s.hub.Count(origintest.Blob, origintest.Ranged); n > 0 || ranged > 0 {
				t.Errorf("%d bytes were sent twice, and the registry itself got %d ranges", n, ranged)
			}
		})
	}
}

func TestPrefetchBoundsTheBytesOfSmallLayers(t *testing.T) {
	for size, ahead := range map[int64]int{smallSize: 16, 50 << 10: 5, 200 << 10: 3} {
		bubble(t, fmt.Sprint(size), func(t *testing.T) {
			s := newDistantSite(t, 1, withoutCompletion)
			img := s.publish(slices.Repeat([]int64{size}, 20)...)
			s.requestFirst(4, img, agentContainerd)
			s.get(agentContainerd, http.MethodGet, img.blobPath(img.Variants[0].Layers[0]))
			time.Sleep(10 * distantRoundTrip)
			if got := s.layerRequests(img) - 1; got != ahead {
				t.Errorf("%d further layers were requested, want %d", got, ahead)
			}
		})
	}
}

func TestPricedPullSurvivesAnyResponseToItsFirstRange(t *testing.T) {
	const size, part = 16 << 20, 4 << 20
	for name, c := range map[string]struct {
		status       int // 0: it hangs up
		contentRange string
		length       int // announced; 0: not at all
	}{
		"the part with 200":             {http.StatusOK, "", part},
		"the part with 200, chunked":    {http.StatusOK, "", 0},
		"the part as the whole":         {http.StatusPartialContent, fmt.Sprintf("bytes 0-%d/%d", part-1, part), part},
		"the part without a range":      {http.StatusPartialContent, "", part},
		"more than the part":            {http.StatusPartialContent, fmt.Sprintf("bytes 0-%d/%d", size-1, size), size},
		"a connection that gets closed": {},
	} {
		bubble(t, name, func(t *testing.T) {
			testenv.ExtendedUnless(t, name == "the part with 200")
			s := newDistantSite(t, 1, withPrice, func(s deployed.Settings) { s.In("upstreams", "docker.io")["connections"] = size / part })
			img := s.publish(size)
			var ranges atomic.Int64
			s.ranges.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				if ranges.Add(1); c.status == 0 {
					panic(http.ErrAbortHandler)
				}
				if c.contentRange != "" {
					w.Header().Set("Content-Range", c.contentRange)
				}
				if c.length > 0 {
					w.Header().Set("Content-Length", fmt.Sprint(c.length))
				}
				w.WriteHeader(c.status)
				_, _ = w.Write(img.Variants[0].Layers[0].Content.Bytes()[:max(c.length, part)])
			})))
			s.pull(img)
			if n := s.layerRequests(img); ranges.Load() == 0 || n != 1 {
				t.Errorf("the CDN got %d ranges, and the registry %d requests; want a range, and one request", ranges.Load(), n)
			}
		})
	}
}
