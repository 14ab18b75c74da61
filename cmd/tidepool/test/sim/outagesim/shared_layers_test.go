package outagesim

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cluster/membership"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Once the members have stopped changing, every image has two copies, however many repositories share its layers or its manifest.
func TestSharedContentHasTwoCopiesInEveryRepository(t *testing.T) {
	for _, seed := range tunetest.Seeds(t, 40, 0, 1, 14, 17) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := setup{members: 2 + random.IntN(3), credentials: seed%2 == 0}
		onSiteWith(t, fmt.Sprint("seed=", seed), s, func(t *testing.T, z *zonedSite) {
			testenv.ExtendedUnless(t, seed == 0)
			images := z.publishRelatives(random, 12)
			z.Pull(images...)
			check := func(after string) {
				time.Sleep(5 * time.Minute)
				if r := z.report(); r.Redundant != len(images) {
					t.Fatalf("after %s, %d images are safe and %d have two copies, want all %d:%s", after, r.Safe, r.Redundant, len(images), z.gaps(images))
				}
			}
			check("the pulls")
			downloads := z.Origin.Count(origintest.Blob, origintest.GET) + z.Origin.Count(origintest.Manifest, origintest.GET)
			for range random.IntN(3) {
				check(z.changeAMember(random))
			}
			if n := z.Origin.Count(origintest.Blob, origintest.GET) + z.Origin.Count(origintest.Manifest, origintest.GET); n > downloads {
				t.Errorf("the changes cost %d downloads from the registry, want none", n-downloads)
			}
			z.Origin.When().Status(http.StatusServiceUnavailable)
			for range 3 {
				check(z.changeAMember(random) + " in an outage")
			}
			z.crash(z.anyMember(random))
			z.Pull(images...)
		})
	}
}

func TestJoiningMemberGetsPermissionsWithoutTheRegistry(t *testing.T) {
	onSiteWith(t, "", setup{members: 2}, func(t *testing.T, z *zonedSite) {
		images := z.publishRelatives(rand.New(rand.NewPCG(1, 0)), 12)
		z.Pull(images...)
		time.Sleep(5 * time.Minute)
		z.Origin.Forget()
		for range 3 {
			z.add()
			time.Sleep(5 * time.Minute)
		}
		if n, r := z.Origin.Count(origintest.Blob), z.report(); n > 0 || r.Redundant != len(images) {
			t.Errorf("%d images have two copies after %d requests for blobs, want all %d without any", r.Redundant, n, len(images))
		}
	})
}

// A handover may run out of time, so each only copy has to leave before the many permissions for a shared layer.
func TestHandoverSendsContentBeforeFurtherPermissions(t *testing.T) {
	onSiteWith(t, "", setup{members: 2}, func(t *testing.T, z *zonedSite) {
		z.drain(1)
		images := z.publishRelatives(rand.New(rand.NewPCG(1, 0)), 12)
		z.Pull(images...)
		time.Sleep(5 * time.Minute)
		var size int64
		distinct := map[content.Digest]bool{}
		for _, x := range images {
			for _, part := range slices.Concat(x.Manifests, x.Blobs) {
				if !distinct[part.Digest] {
					size += part.Size
				}
				distinct[part.Digest] = true
			}
		}
		z.add()
		z.setState(0, membership.Draining)
		if sent, all := z.servers[0].copies.HandOver(t.Context()); sent != len(distinct) || !all {
			t.Errorf("the content took %d transfers (complete: %t), want one for each of the %d digests", sent, all, len(distinct))
		}
		if counted := z.servers[0].copies.Stats().Bytes; counted != uint64(size) {
			t.Errorf("%d bytes count as copied, want the %d of the content", counted, size)
		}
	})
}

func TestRejectedLayerIsNotSentAgainForEachRepository(t *testing.T) {
	onSiteWith(t, "", setup{members: 2}, func(t *testing.T, z *zonedSite) {
		z.drain(1)
		x := z.Publish("team/base", 1, 30)[0]
		for i := range 10 {
			x.Repo = fmt.Sprint("team/app", i)
			z.Origin.Put(x.Repo, x.Tag, x.Image)
			z.Pull(x)
		}
		time.Sleep(5 * time.Minute)
		z.setup.disk /= 4
		z.add()
		z.setState(0, membership.Draining)
		z.servers[0].copies.HandOver(t.Context())
		if rejected := z.servers[0].copies.Stats().Failed; rejected != 1 {
			t.Errorf("%d transfers were rejected, want one for the layer that does not fit", rejected)
		}
	})
}

// Public layers are served in an outage without their repository's permission, so waiting for one must not look like a lack of room.
func TestImageThatOnlyLacksPermissionsStaysInUseInAnOutage(t *testing.T) {
	for _, members := range []int{1, 3} {
		onSiteWith(t, fmt.Sprint("members=", members), setup{members: members}, func(t *testing.T, z *zonedSite) {
			x := z.Publish("team/base", 1, 5)[0]
			z.Pull(x)
			time.Sleep(5 * time.Minute)
			x.Repo = "team/promoted"
			z.Origin.Put(x.Repo, x.Tag, x.Image)
			z.Request(http.MethodGet, "/v2/"+x.Repo+"/manifests/"+x.Tag) // by a node that has the layers
			z.Origin.When().Status(http.StatusServiceUnavailable)
			time.Sleep(time.Hour)
			if r := z.report(); r.InUse != 2 || r.Reasons["no room"] > 0 {
				t.Errorf("in the outage, %d images are in use (at risk: %v), want 2 that have room", r.InUse, r.Reasons)
			}
			z.Origin.Heal()
			time.Sleep(2 * time.Hour)
			if r := z.report(); r.Safe != 2 {
				t.Errorf("after the outage, %d images are safe (at risk: %v), want 2", r.Safe, r.Reasons)
			}
		})
	}
}

// However long a repository takes to confirm stored layers, downloads are not held up, and the confirmations count once they arrive.
func TestSlowPermissionsDoNotHoldUpCompletion(t *testing.T) {
	for _, delay := range []time.Duration{25 * time.Second, 100 * time.Second} {
		onSiteWith(t, delay.String(), setup{members: 1}, func(t *testing.T, z *zonedSite) {
			var layers [][]byte
			for seed := range uint64(4) {
				layers = append(layers, origintest.LayerVersion(seed, 0, 1<<10))
			}
			base := agingtest.Image{Image: origintest.ImageOf(layers[:3]...), Repo: "team/base", Tag: "1"}
			slow := agingtest.Image{Image: origintest.ImageOf(layers...), Repo: "team/slow", Tag: "1"}
			z.Origin.Put(base.Repo, base.Tag, base.Image)
			z.Origin.Put(slow.Repo, slow.Tag, slow.Image)
			z.Pull(base)
			z.Origin.When(origintest.Repo(slow.Repo), origintest.Blob, origintest.HEAD).Delay(delay)
			for _, x := range append([]agingtest.Image{slow}, z.publishApps(10, 1)...) {
				z.Request(http.MethodGet, "/v2/"+x.Repo+"/manifests/"+x.Tag)
				time.Sleep(40 * time.Second)
				for _, blob := range x.Blobs {
					if len(z.holders(blob.Digest)) == 0 {
						t.Fatalf("%s lacks %s after 40 seconds, want it stored", x.Repo, blob.Digest)
					}
				}
			}
			time.Sleep(time.Hour)
			if r := z.report(); r.Safe != 12 {
				t.Errorf("%d images are safe (at risk: %v), want all 12", r.Safe, r.AtRisk)
			}
		})
	}
}

// A member before 1.3.0 orders an image's parts in the order of its manifest, and stops at the first reply that has a reason.
func TestMissingPermissionDoesNotStopAnEarlierMember(t *testing.T) {
	onSiteWith(t, "", setup{members: 1}, func(t *testing.T, z *zonedSite) {
		x := z.Publish("team/base", 1, 5)[0]
		z.Pull(x)
		time.Sleep(time.Minute)
		z.Origin.When(origintest.Repo("team/slow")).Hang()
		part := content.Ref{Registry: registry, Repo: "team/slow"}.Blob(x.Blobs[0].Digest)
		if reply := z.servers[0].cache.InUse().Fetch(t.Context(), cache.InUseOrder{Part: part}); reply.Reason != "" {
			t.Errorf("the order for a stored public layer got %+v, want a reply without a reason", reply)
		}
	})
}

// publishRelatives returns n images in repositories of their own. They have three base layers between them, and some may be identical.
func (z *zonedSite) publishRelatives(random *rand.Rand, n int) (images []agingtest.Image) {
	versions := []int{2, 1 << 20}[random.IntN(2)]
	family := random.Uint64()
	for i := range n {
		base := origintest.LayerVersion(family+random.Uint64N(3), 0, 80<<10)
		top := origintest.LayerVersion(uint64(random.IntN(versions)), 0, 1<<10)
		x := agingtest.Image{Image: origintest.ImageOf(base, top), Repo: fmt.Sprint("team/app", i), Tag: "1"}
		if z.Private {
			z.Origin.Private(x.Repo)
		}
		z.Origin.Put(x.Repo, x.Tag, x.Image)
		images = append(images, x)
	}
	return images
}

// gaps describes the parts that their owner or their standby cannot serve.
func (z *zonedSite) gaps(images []agingtest.Image) (text string) {
	s := z.running()[0]
	for _, x := range images {
		parts := []content.Ref{{Registry: registry, Repo: x.Repo, Kind: content.KindManifest, Digest: x.Top.Digest}}
		for _, blob := range x.Blobs {
			parts = append(parts, parts[0].Blob(blob.Digest))
		}
		for i, hasTwo := range s.HaveTwoCopies(z.t.Context(), parts) {
			if !hasTwo {
				part := parts[i]
				owners := s.view().Ring.Owners(cluster.KeyOf(part), 2)
				text += fmt.Sprintf("\n%s %s belongs on %s and %s, and is on %s", part.Kind, part, owners[0].Name, owners[1].Name, z.holders(part.Digest))
			}
		}
	}
	return text
}

func (z *zonedSite) anyMember(random *rand.Rand) int {
	return slices.Sorted(maps.Keys(z.states))[random.IntN(len(z.states))]
}

// changeAMember leaves at least two members, and returns what has happened.
func (z *zonedSite) changeAMember(random *rand.Rand) string {
	i := z.anyMember(random)
	switch choice := random.IntN(4); {
	case choice == 0 && len(z.states) > 2:
		z.crash(i)
		return "a crash"
	case choice == 1 && len(z.states) > 2:
		z.drain(i)
		return "a departure"
	case choice == 2:
		for _, i := range slices.Sorted(maps.Keys(z.states)) {
			z.drain(i)
			z.add()
			time.Sleep(time.Duration(5+random.IntN(60)) * time.Second)
		}
		return "a rollout with new disks"
	}
	z.add()
	return "a join"
}
