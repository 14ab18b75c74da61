package scenario

import (
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// decideBeforeOutage makes a decision about a bad image that nodes have pulled from every member, and perhaps takes it back. The registry is
// then slow or down, so that members have to answer from what they know. It has its own random numbers, which keeps those of old seeds.
func (w *twins) decideBeforeOutage(random *rand.Rand) {
	x := w.newTag()
	w.move(x)
	name := twinName{x.name(), x.tag}
	good := x.versions[0].Top.Digest.String()
	bad := x.newest().Top.Digest.String()
	w.compareAt(w.cluster.members, name)
	time.Sleep(pick(random, 0, time.Minute))

	var takeBack func(*pool)
	isRollback := random.IntN(4) > 0
	if isRollback {
		w.both("roll back "+x.image(), func(p *pool) { p.command("tag", `{"image":"%s@%s","tag":%q}`, x.name(), good, x.tag) })
		takeBack = func(p *pool) { p.command("tag", `{"image":%q}`, x.image()) }
	} else {
		w.both("recall "+bad, func(p *pool) { p.recall(x.name(), bad, "") })
		takeBack = func(p *pool) { p.recall(x.name(), bad, `,"undo":true`) }
	}
	w.compareAt(w.cluster.members, name)
	w.hub.Put(x.repo, x.tag, w.newImage())
	time.Sleep(pick(random, 0, time.Minute))
	if random.IntN(4) > 0 {
		w.both("take that back", takeBack)
		if !isRollback { // a member keeps the earlier image that a recall has given it until it has revalidated the tag
			w.awaitTTL(x)
			w.compareAt(w.cluster.members, name)
		}
	}
	w.compareDuringOutage(random, x)

	w.logf("the registry has recovered")
	w.cluster.settle()
	w.compareAt(w.cluster.members, name)
	time.Sleep(time.Minute)
	w.compareDuringOutage(random, x) // what the registry has said since the decision counts again
}

// compareDuringOutage compares a tag while the registry is slow or down for it. A member may restart first, even with an empty disk.
func (w *twins) compareDuringOutage(random *rand.Rand, x *upstreamTag) {
	fault := w.hub.When(origintest.Repo(x.repo), origintest.Ref(x.tag))
	defer fault.End()
	if random.IntN(2) == 0 {
		w.logf("the registry is slow")
		fault.Delay(3 * time.Second)
	} else {
		w.logf("the registry is down")
		fault.Status(http.StatusServiceUnavailable)
	}
	if m := pick(random, w.cluster.members...); random.IntN(2) == 0 {
		hasEmptyDisk := random.IntN(2) == 0
		w.logf("%s restarts; empty disk: %t", m.cluster.Name, hasEmptyDisk)
		w.cluster.restart(hasEmptyDisk, m)
	}
	w.compareAt(w.cluster.members, twinName{x.name(), x.tag})
}
