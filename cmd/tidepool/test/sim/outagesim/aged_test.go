package outagesim

import (
	"errors"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/agingtest"
)

// agedBudget is the size of all disks of an aged site. It leaves ample room for the workloads, if only the past gives way.
const agedBudget = 2 << 20

// age fills the disks with two months of builds and releases.
func (c *checker) age() {
	c.past = &agingtest.Site{T: c.t, Origin: c.origin, Budget: agedBudget, Private: c.site.setup.credentials}
	c.past.Request = func(method, path string) int {
		members := c.site.running()
		return members[c.random.IntN(len(members))].request("10.3.0.1", containerd, method, path).Code
	}
	c.past.Age(56)
	c.logf("the site is two months old")
}

// checkNewRelease checks that today's images displace those that were last used weeks ago.
func (c *checker) checkNewRelease() {
	old := c.past.Publish("history/abandoned", 35, 2)
	c.past.Pull(old...)
	time.Sleep(day)
	c.past.Pull(old...)
	time.Sleep(21 * day)
	release := c.past.Publish("history/today", 20, 2)
	c.past.Pull(release...)
	if rate := c.past.HitRate(3, release...); rate < 90 { // the ring may give one member more of so few layers than it can hold
		c.failf("a new release that takes 40 %% of the disks gets %d %% hits, want at least 90 %%", rate)
	}
}

// checkNewcomersAreCompleted checks that a newly listed image, and one whose node has its base layer, get room among the one-offs.
func (c *checker) checkNewcomersAreCompleted() {
	c.past.Pull(c.past.Publish("history/ci", 30, 4)...)
	listed := &workload{repo: "new/listed"}
	listed.publish(c.origin, 2)
	c.list("newcomers", listed)
	pulled := &workload{repo: "new/pulled"}
	pulled.publish(c.origin, 3)
	n := c.newNode(amd64)
	n.has[pulled.versions[0].parts[amd64][2]] = true
	c.site.check(c.pull(n, pulled))
	time.Sleep(5 * time.Minute)
	for _, w := range []*workload{listed, pulled} {
		for i, d := range w.versions[0].parts[amd64] {
			if len(c.site.holders(d)) == 0 {
				c.failf("part %d of %s was not fetched, although older one-offs fill the disks", i, w)
			}
		}
	}
	c.list("newcomers")
}

// list replaces a named list.
func (c *checker) list(name string, workloads ...*workload) {
	var images []cache.ListEntry
	for _, w := range workloads {
		w.isListed = true
		c.logf("%s is listed", w)
		images = append(images, cache.ListEntry{Places: []content.Ref{{Registry: registry, Repo: w.repo, Kind: content.KindManifest, Tag: "1"}}})
	}
	skipped, failed, _ := c.site.running()[0].cache.InUse().ReplaceList(c.t.Context(), name, images, true)
	c.site.check(errors.Join(slices.Concat(skipped, failed)...))
}

// mayLackRoom reports whether the images that can rank as high as the named one may fill the protected share of a disk. Only other
// listed images count against a listed one, and neither one-offs, artifacts nor the site's past count against anything.
func (c *checker) mayLackRoom(image string) bool {
	i := slices.IndexFunc(c.workloads, func(w *workload) bool { return w.String() == image })
	if i < 0 {
		return false
	}
	rivals := slices.DeleteFunc(slices.Clone(c.workloads), func(w *workload) bool { return c.workloads[i].isListed && !w.isListed })
	return sizeOf(rivals) > c.site.setup.disk*4/5
}

// sizeOf returns the most room that some workloads can claim.
func sizeOf(workloads []*workload) (size int64) {
	const platformSize = 2*layerSize + 1<<10 // with its manifests and config
	for _, w := range workloads {
		size += int64(platformSize * len(w.platforms) * min(len(w.versions), 2)) // an earlier or a prefetched version may be kept too
	}
	return size
}
