package outagesim

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// zonedSite is a cluster whose clients all use one member.
type zonedSite struct {
	*site
	*agingtest.Site
	entry int
}

func onZonedSite(t *testing.T, name string, members int, test func(*testing.T, *zonedSite)) {
	onSiteWith(t, name, setup{members: members, credentials: true}, test)
}

func onSiteWith(t *testing.T, name string, s setup, test func(*testing.T, *zonedSite)) {
	if testing.Short() {
		t.Skip("slow: left out under -short")
	}
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) }) // until the last connections have closed
			s.disk = 2 << 20
			s.replicates = true
			origin := origintest.New()
			origin.RequireToken(origintest.TokenServer{})
			origin.Account("site", "secret")
			network := new(origintest.Net)
			origintest.ServeIn(t, network, "hub.test:80", origin)
			z := &zonedSite{site: newSite(t, network, s)}
			defer z.close()
			z.Site = &agingtest.Site{T: t, Origin: origin, Budget: s.disk, Private: s.credentials, Request: func(method, path string) int {
				return z.running()[z.entry].request("10.3.0.1", containerd, method, path).Code
			}}
			test(t, z)
		})
	})
}

// publishApps returns n images in repositories of their own.
func (z *zonedSite) publishApps(n int, percent float64) (images []agingtest.Image) {
	for i := range n {
		images = append(images, z.Publish(fmt.Sprint("team/app", i), 1, percent)...)
	}
	return images
}

func (z *zonedSite) crossedZones() (bytes int64) {
	for _, s := range z.running() {
		bytes += int64(s.traffic.FromOtherZones.Load())
	}
	return bytes
}

func TestBlobEntersEachZoneOnce(t *testing.T) {
	testenv.Extended(t)
	onZonedSite(t, "", 9, func(t *testing.T, z *zonedSite) {
		images := z.publishApps(6, 5)
		var size int64
		for _, x := range images {
			size += x.Size()
		}
		for z.entry = range 9 {
			for i, x := range images { // each node knows the same layers by another repository
				images[i].Repo = fmt.Sprintf("node%d/app%d", z.entry, i)
				z.Origin.Put(images[i].Repo, x.Tag, x.Image)
			}
			z.Pull(images...)
			time.Sleep(2 * time.Hour)
		}
		if got := float64(z.crossedZones()) / float64(size); got < 1.9 || got > 2.1 {
			t.Errorf("the images crossed zones %.2f times, want once for each of the two zones without their owner", got)
		}
		if got := z.Origin.Bytes(origintest.Blob); got > size {
			t.Errorf("the registry sent %d bytes, want at most %d", got, size)
		}
	})
}

func TestImagesOutliveMembersInAnOutage(t *testing.T) {
	for name, x := range map[string]struct {
		members int
		event   func(*site)
	}{
		"one of three dies":      {3, func(c *site) { c.crash(0) }},
		"a zone dies":            {9, func(c *site) { c.crash(0, 3, 6) }},
		"five become two":        {5, func(c *site) { c.drain(0, 1, 2) }},
		"all disks are replaced": {3, func(c *site) { c.roll(true) }},
	} {
		onZonedSite(t, name, x.members, func(t *testing.T, z *zonedSite) {
			testenv.ExtendedUnless(t, name == "one of three dies")
			images := append(z.publishApps(10, 1), z.Publish("team/ci", 10, 1)...)
			z.Pull(images...)
			time.Sleep(30 * time.Hour) // most permissions of the one-offs have expired
			if r := z.report(); r.Redundant != len(images) {
				t.Errorf("%d images are reported to survive with one member down, want %d", r.Redundant, len(images))
			}
			z.Origin.When().Status(http.StatusServiceUnavailable)
			x.event(z.site)
			z.Pull(images...)
		})
	}
}

// Copies are not replaced while a member may be about to return. That wait must not delay them any further.
func TestSecondCopiesAreReplacedSoonAfterTheLastDeparture(t *testing.T) {
	onZonedSite(t, "", 3, func(t *testing.T, z *zonedSite) {
		images := z.publishApps(10, 1)
		z.Pull(images...)
		time.Sleep(10 * time.Minute)
		z.Origin.When().Status(http.StatusServiceUnavailable)
		z.crash(2)
		for range 5 { // an autoscaler adds and removes nodes
			z.add()
			time.Sleep(30 * time.Second)
			z.drain(len(z.dirs) - 1)
			time.Sleep(30 * time.Second)
		}
		time.Sleep(3 * time.Minute)
		if r := z.report(); r.Redundant != len(images) {
			t.Errorf("%d images have two copies, want all %d", r.Redundant, len(images))
		}
	})
}

func TestOnFullDisksOnlyRegularImagesGetASecondCopy(t *testing.T) {
	testenv.Extended(t)
	onZonedSite(t, "", 3, func(t *testing.T, z *zonedSite) {
		z.Pull(z.Publish("team/ci", 100, 4)...)
		regular := z.publishApps(10, 4)
		for range 2 {
			z.Pull(regular...)
			time.Sleep(13 * time.Hour)
		}
		z.Pull(z.Publish("team/ci", 100, 4)...)
		time.Sleep(time.Hour)
		if r := z.report(); r.Redundant < len(regular) || r.Redundant > r.Safe/2 {
			t.Errorf("%d of %d images have two copies, want the %d regular ones and few others", r.Redundant, r.Safe, len(regular))
		}
		z.Origin.When().Status(http.StatusServiceUnavailable)
		z.crash(0)
		z.Pull(regular...)
	})
}

func TestRollingRestartKeepsAFullCache(t *testing.T) {
	testenv.Extended(t)
	for name, days := range map[string]int{"one-offs": 1, "regular images": 2} {
		onZonedSite(t, name, 3, func(t *testing.T, z *zonedSite) {
			images := z.publishApps(100, 4)
			for range days {
				z.Pull(images...)
				time.Sleep(13 * time.Hour)
			}
			stored := func() (n int) {
				for _, x := range images {
					n += min(1, len(z.holders(x.Variants[0].Layers[0].Digest)))
				}
				return n
			}
			before := stored()
			z.Origin.When().Status(http.StatusServiceUnavailable)
			z.roll(false)
			time.Sleep(10 * time.Minute)
			if after := stored(); before < 50 || after < before {
				t.Errorf("%d images were stored before the restarts and %d afterwards, want at least 50 and no loss", before, after)
			}
		})
	}
}

func TestHandoverDoesNotRenewPermissions(t *testing.T) {
	onZonedSite(t, "", 2, func(t *testing.T, z *zonedSite) {
		z.entry = 1
		var paths []string
		for _, x := range z.publishApps(8, 1) { // without a manifest, nothing confirms these
			paths = append(paths, "/v2/"+x.Repo+"/blobs/"+x.Variants[0].Layers[0].Digest.String())
			z.Request(http.MethodGet, paths[len(paths)-1])
		}
		time.Sleep(30 * time.Hour)
		z.drain(1)
		z.entry = 0
		z.Origin.Forget()
		for _, path := range paths {
			z.Request(http.MethodGet, path)
		}
		heads := z.Origin.Count(origintest.Blob, origintest.HEAD)
		if gets := z.Origin.Count(origintest.Blob, origintest.GET); gets > 0 || heads < len(paths) {
			t.Errorf("%d downloads and %d checks, want each of the %d blobs handed over, and checked with the registry", gets, heads, len(paths))
		}
	})
}
