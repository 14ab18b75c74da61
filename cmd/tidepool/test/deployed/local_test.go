package deployed

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cluster"
)

// withCluster runs a test in virtual time, with a cluster that has no history yet.
func withCluster(t *testing.T, members, zones int, test func(*history)) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(newHistory(t, shape{members: members, zones: zones, agent: containerd}, rand.New(rand.NewPCG(1, 0)), true))
	})
}

// count returns how many responses match.
func (h *history) count(matches func(observation) bool) (n int) {
	for _, o := range h.seen {
		if matches(o) {
			n++
		}
	}
	return n
}

func isLeak(o observation) bool { return o.isSecret && o.status == http.StatusOK }

func isFailedPull(o observation) bool { return o.isInRepository && o.status != http.StatusOK }

// upgradeFromAnUnsweptVersion restarts each member with a data directory that does not say that it was swept.
func (h *history) upgradeFromAnUnsweptVersion() {
	for _, m := range h.Members {
		m.Hook.Host.Store.LeaveHint(cluster.SweptHint, "")
		h.Stop(m)
		h.Start(m)
	}
	time.Sleep(time.Minute)
}

func TestUpgradeWithdrawsProofsOfPushedContent(t *testing.T) {
	withCluster(t, 5, 1, func(h *history) {
		time.Sleep(time.Minute) // The first sweep ends.
		h.isEarlier.Store(true)
		cached := []*storedImage{h.putIntoRegistry(public, "open/os"), h.putIntoRegistry(public, "team/ci")}
		for _, img := range cached {
			h.pullAtOnce(img)
		}
		for i, repo := range []string{"pay/app", "pay/db", "team/ci"} {
			img := h.newImage(public+"/"+repo, publicBase, secretBase)
			h.upload(h.Members[i], img)
			h.pullAtOnce(img)
		}
		leaked := h.newImage(public+"/pay/leaked", []byte("a layer that a stranger gets before the upgrade"))
		h.upload(h.Members[0], leaked)
		h.pullAtOnce(leaked)
		h.origins[public].When().Status(http.StatusServiceUnavailable)
		for _, r := range h.reads(leaked) {
			h.observe(r)
		}
		if h.count(isLeak) == 0 {
			h.T.Fatal("no stranger got a pushed image, want the members to have recorded proofs as 1.5.0 does")
		}
		h.seen = nil

		h.isEarlier.Store(false)
		h.upgradeFromAnUnsweptVersion()
		h.order("/api/v1/purge", `{"images":["`+public+`/open/other:*"]}`) // as SECURITY.md advises
		h.observeAll()
		if leaks, failed := h.count(isLeak), h.count(isFailedPull); leaks+failed > 0 {
			h.T.Errorf("of %d reads in an outage, %d leaked and %d of cached or pushed images failed, want none", len(h.seen), leaks, failed)
		}
	})
}

func TestPinnedImageKeepsNoOthersAvailableWithoutCredentials(t *testing.T) {
	withCluster(t, 3, 1, func(h *history) {
		h.setTagRule(Settings{"fresh": "5m"})
		pinned := h.putIntoRegistry(Private, "base/os")
		h.setPinned(pinned, true)
		for i := range 4 {
			h.pullAtOnce(h.putIntoRegistry(Private, fmt.Sprint("team/app", i)))
		}
		h.removeCredentials()
		h.seen = nil
		h.pullAtOnce(pinned)
		h.settleAndObserve()
		for _, o := range h.seen {
			want := http.StatusForbidden
			if o.repo == pinned.repo {
				want = http.StatusOK
			}
			if o.status != want {
				h.T.Errorf("%v, want %d", o, want)
			}
		}
	})
}

func TestPushedImageCrossesEachLinkOnceInARollout(t *testing.T) {
	const nodesPerMember = 4
	withCluster(t, 5, 2, func(h *history) {
		layer := bytes.Repeat([]byte("a large layer "), 200_000)
		img := h.newImage(public+"/pay/app", layer)
		h.upload(h.Members[0], img)
		time.Sleep(settleTime)
		for range 2 { // the second time, every member has it
			var nodes sync.WaitGroup
			for i := range nodesPerMember * h.members {
				for _, r := range h.reads(img) {
					if send := h.prepare(h.member(i), r.request, nil); !r.isStrangers {
						nodes.Go(func() {
							if status, body := send(); !bytes.Equal(body, r.want) {
								h.T.Errorf("%s: got %d %.100q, want its content", r.what, status, body)
							}
						})
					}
				}
			}
			nodes.Wait()
			time.Sleep(settleTime)
		}
		for _, m := range h.Members {
			if got := m.Hook.Host.Cluster.Traffic.Received.Load(); got > uint64(len(layer))*11/10 {
				h.T.Errorf("%s has received %d bytes from other members, want a layer of %d at most once", nameOf(m), got, len(layer))
			}
		}
	})
}

// Pushes to one repository must cost the cached images of others nothing.
func TestCachedImagesBesidePushesNeedNoRequests(t *testing.T) {
	withCluster(t, 3, 1, func(h *history) {
		h.upload(h.Members[0], h.newImage(public+"/pay/app", publicBase))
		var cached []*storedImage
		for i := range 4 {
			cached = append(cached, h.putIntoRegistry(public, fmt.Sprint("open/app", i)))
		}
		pullAll := func() (toRegistry int, betweenMembers int64) {
			h.origins[public].Forget()
			h.betweenMembers.Store(0)
			for _, img := range cached {
				for _, m := range h.Members {
					h.pull(m, img)
				}
			}
			return h.origins[public].Count(), h.betweenMembers.Load()
		}
		pullAll()
		time.Sleep(settleTime)
		if toRegistry, betweenMembers := pullAll(); toRegistry > 0 || betweenMembers > 0 {
			h.T.Errorf("further pulls took %d requests to the registry and %d between members, want none", toRegistry, betweenMembers)
		}
		h.origins[public].When().Status(http.StatusServiceUnavailable)
		h.Stop(h.Members...)
		h.Start(h.Members...)
		pullAll()
		if failed := h.count(isFailedPull); failed > 0 {
			h.T.Errorf("%d of %d reads failed, want all to survive an outage and a restart", failed, len(h.seen))
		}
	})
}

func TestCachedMissSparesTheRegistryAndHidesNoPush(t *testing.T) {
	withCluster(t, 5, 1, func(h *history) {
		for i := range 8 { // the first image of a repository has no keepers yet, and the second has
			h.missAndPush(h.member(i), fmt.Sprint(public, "/pay/app", i/2))
		}
	})
}

func TestCachedDenialSparesTheRegistryAndHidesNoPush(t *testing.T) {
	withCluster(t, 5, 1, func(h *history) {
		h.setTagRule(Settings{"fresh": "5m"})
		h.origins[Hub] = h.Hub
		var readable []string
		for i := range 40 { // a member caches denials once it has seen the registry's pull rate limit itself
			readable = append(readable, fmt.Sprint("team/app", i))
			h.pullAtOnce(h.putIntoRegistry(Hub, readable[i]))
		}
		h.Hub.Private()
		h.Hub.Account(HubAccount, registryPassword, readable...)
		for i := range 8 {
			h.missAndPush(h.member(i), fmt.Sprint(Hub, "/pay/app", i/2))
		}
	})
}

// missAndPush asks every member twice for an image that its registry lacks or denies, and once more after a push to m.
func (h *history) missAndPush(m *Instance, repo string) {
	registry := h.origins[registryOf(repo)]
	img := h.newImage(repo, secretBase)
	byTagAndDigest := h.reads(img)[:2]
	wantEverywhere := func(status int) {
		h.seen = nil
		for _, r := range byTagAndDigest {
			h.observe(r)
		}
		for _, o := range h.seen {
			if o.status != status {
				h.T.Errorf("%v, want %d", o, status)
			}
		}
	}
	wantEverywhere(http.StatusNotFound)
	registry.Forget()
	wantEverywhere(http.StatusNotFound)
	if n := registry.Count(); n > 0 {
		h.T.Errorf("repeated misses of %s:%s took %d requests to the registry, want none", repo, img.tag, n)
	}
	h.upload(m, img)
	wantEverywhere(http.StatusOK)
}

// importToRepositories imports an image into each of several repositories, so that every pair of members keeps some.
func (h *history) importToRepositories() {
	for i := range 8 {
		img := h.newImage(fmt.Sprint(public, "/pay/app", i), secretBase)
		h.upload(h.Members[0], img, content.ImportHeader, "1")
	}
}

// pull gets all parts of an image through a member.
func (h *history) pull(m *Instance, img *storedImage) {
	for _, r := range h.reads(img) {
		if !r.isStrangers {
			h.observeAt(m, r)
		}
	}
}

func TestLastCopiesOfImportsOutliveTheirKeepers(t *testing.T) {
	for name, staysOffline := range map[string]bool{"offline": true, "online again, without pushes": false} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 3, 1, func(h *history) {
				for _, m := range h.Members {
					m.Settings.In("upstreams", public)["push"] = false
				}
				h.toggleOffline()
				h.importToRepositories()
				if !staysOffline {
					h.toggleOffline()
				}
				time.Sleep(settleTime)
				for _, img := range h.images {
					h.pull(h.Members[0], img)
				}
				for _, m := range h.Members[1:] {
					h.Network.Power(m.Host, false)
					defer h.Network.Power(m.Host, true)
				}
				h.Stop(h.Members[1:]...)
				// A registry that can be asked decides about its tags again.
				isFailure := func(o observation) bool { return isFailedPull(o) && (staysOffline || !o.isTag) }
				check := func(state string) {
					h.seen = nil
					h.settleAndObserve()
					if leaks, failed := h.count(isLeak), h.count(isFailure); leaks+failed > 0 {
						h.T.Errorf("with two of three members %s, %d reads leaked and %d failed, want none", state, leaks, failed)
					}
				}
				check("missing")
				h.order("/api/v1/lost", `{"member":"m1"}`)
				h.order("/api/v1/lost", `{"member":"m2"}`)
				check("lost")
			})
		})
	}
}

func TestSlowKeeperDelaysNoImageOfTheRegistry(t *testing.T) {
	withCluster(t, 3, 1, func(h *history) {
		h.importToRepositories()
		time.Sleep(settleTime)
		const delay = 900 * time.Millisecond // too short to count as missing
		h.heldDelay.Store(int64(delay))
		began := time.Now()
		for i := range 8 {
			h.pull(h.Members[0], h.putIntoRegistry(public, fmt.Sprint("pay/app", i)))
		}
		if took, failed := time.Since(began), h.count(isFailedPull); took > 8*delay || failed > 0 {
			h.T.Errorf("eight pulls took %v, and %d reads failed, want less than %v for each, and no failure", took, failed, delay)
		}
	})
}
