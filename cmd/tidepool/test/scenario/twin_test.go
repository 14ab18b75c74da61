package scenario

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cache/test/tunetest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestClusterAnswersAsItsTwin gives one server and a cluster the same random pushes, decisions and upstream changes. Only the cluster also
// changes its members, disks and secret. Whenever a command has returned or a member has become ready, and again after the background work,
// every member must answer as the single server does. In between, no member may return to an image that a later push has replaced.
// The registry may be slow or down after a decision.
func TestClusterAnswersAsItsTwin(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	t.Parallel()
	for _, seed := range tunetest.Seeds(t, 20, 1, 109, 189) { // 1 found a fault of releases, and the last two faults with wrong clocks
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			bubble(t, "", func(t *testing.T) { newTwins(t, seed).live() })
		})
	}
}

// twins are a cluster and the server that it is compared with.
type twins struct {
	*rand.Rand
	seed    uint64
	t       *testing.T
	hub     *origintest.Origin
	single  *pool
	cluster *fleet
	log     []string

	images int
	tags   []*upstreamTag
	pushed []*pushedImage
	names  []twinName // that are compared

	// A bucket has no tag histories. A tag that is recalled after all disks were replaced may therefore be denied instead of rolled back.
	mayBeDenied []twinName
}

type twinName struct{ repo, reference string }

// upstreamTag is a tag of the registry, and what the operator has decided about it.
type upstreamTag struct {
	repo, tag    string
	versions     []*origintest.Image
	pinned       *origintest.Image
	recalled     []*origintest.Image
	isRolledBack bool
	isDeleted    bool

	hasLostHistory bool
}

func (x *upstreamTag) name() string              { return "docker.io/" + x.repo }
func (x *upstreamTag) image() string             { return x.name() + ":" + x.tag }
func (x *upstreamTag) newest() *origintest.Image { return x.versions[len(x.versions)-1] }

type pushedImage struct {
	repo, tag string
	image     *origintest.Image
}

const largestOffset = 3 * time.Minute

func newTwins(t *testing.T, seed uint64) *twins {
	w := &twins{Rand: rand.New(rand.NewPCG(seed, 0)), seed: seed, t: t, hub: origintest.New()}
	setup := fleetSetup{hasBucket: seed%2 == 0, takesPushes: seed%3 != 2, replicas: pick(w.Rand, 1, 1, 2), isFull: w.IntN(3) == 0}
	w.single = startFleet(t, w.hub, 1, fleetSetup{hasBucket: setup.hasBucket, takesPushes: setup.takesPushes}).members[0]
	if w.IntN(2) == 0 {
		setup.clockOffsets = make([]time.Duration, 3)
		setup.clockOffsets[w.IntN(3)] = pick(w.Rand, largestOffset, -largestOffset, 30*time.Second)
	}
	w.cluster = startFleet(t, w.hub, 3, setup)
	w.logf("%+v", setup)
	return w
}

// live makes each kind of change at least once, in random order.
func (w *twins) live() {
	decisions := []func(){w.pin, w.pinAndLose, w.rollBack, w.recall, w.push, w.pushAndDelete, w.purge, w.undo, w.moveTag}
	changes := slices.Concat(decisions, decisions, []func(){w.join, w.restart, w.rollOut, w.rotate, w.replaceAllDisks})
	for range 3 {
		w.newTag()
	}
	for _, i := range w.Perm(len(changes)) {
		changes[i]()
		if w.t.Failed() {
			w.fail("a command has failed")
		}
	}
	w.replaceWhileAway(rand.New(rand.NewPCG(w.seed, 1)), "moving/app")
	w.replaceWhileAway(rand.New(rand.NewPCG(w.seed, 2)), winningRepo)
	w.rollOut()
	w.decideBeforeOutage(rand.New(rand.NewPCG(w.seed, 3)))
	w.logf("settle")
	w.cluster.settle()
	w.compareAll()
	want := w.single.pinnedByHand()
	for _, m := range w.cluster.members {
		if got := m.pinnedByHand(); !slices.Equal(got, want) {
			w.fail("%s lists the pins %q, want %q", m.cluster.Name, got, want)
		}
		if health := string(m.admin("/healthz?verbose").body); strings.Contains(health, "lost images") || strings.Contains(health, "decisions") {
			w.fail("%s reports a problem: %s", m.cluster.Name, health)
		}
	}
}

func (w *twins) logf(format string, args ...any) {
	w.log = append(w.log, time.Now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (w *twins) fail(format string, args ...any) {
	w.t.Helper()
	w.logf(format, args...)
	w.t.Fatalf("\n%s", strings.Join(w.log, "\n"))
}

// both gives a command to the single server and to a random member.
func (w *twins) both(what string, command func(*pool)) {
	time.Sleep(time.Second)
	m := pick(w.Rand, w.cluster.members...)
	w.logf("%s, at %s", what, m.cluster.Name)
	command(w.single)
	command(m)
}

func (w *twins) compareAt(members []*pool, names ...twinName) {
	w.t.Helper()
	for _, name := range names {
		want := w.single.nodeGets(name.repo, name.reference)
		for _, m := range members {
			got := m.nodeGets(name.repo, name.reference)
			if isExcused := got == "403" && slices.Contains(w.mayBeDenied, name); got != want && !isExcused {
				w.fail("%s %s: %s answers %s, want %s", name.repo, name.reference, m.cluster.Name, got, want)
			}
		}
	}
}

// compare checks some names now and in all later comparisons. Often it asks only one member, so that the others have no copies.
func (w *twins) compare(names ...twinName) {
	w.t.Helper()
	for _, name := range names {
		if !slices.Contains(w.names, name) {
			w.names = append(w.names, name)
		}
	}
	w.compareAt(pick(w.Rand, w.cluster.members, []*pool{pick(w.Rand, w.cluster.members...)}), names...)
}

func (w *twins) compareAll() { w.compareAt(w.cluster.members, w.names...) }

func (w *twins) compareTag(x *upstreamTag) { w.compare(twinName{x.name(), x.tag}) }

// awaitTTL waits until no member may serve what a registry has said before. A clock that is wrong extends that time for a pinned tag.
func (w *twins) awaitTTL(x *upstreamTag) {
	time.Sleep(2*fleetTTL + time.Second)
	if w.cluster.clockOffsets != nil {
		time.Sleep(30 * time.Second)
		if x.pinned != nil {
			time.Sleep(largestOffset)
		}
	}
}

func (w *twins) newImage() *origintest.Image {
	w.images++
	return smallImage(w.images)
}

func (w *twins) newTag() *upstreamTag {
	x := &upstreamTag{repo: fmt.Sprint("team/app", w.IntN(1000)), tag: fmt.Sprint("t", len(w.tags))}
	w.tags = append(w.tags, x)
	w.move(x)
	return x
}

func (w *twins) move(x *upstreamTag) {
	x.versions = append(x.versions, w.newImage())
	w.hub.Put(x.repo, x.tag, x.newest())
	w.logf("%s moves to %s", x.image(), x.newest().Top.Digest)
	if len(x.versions) > 1 {
		w.awaitTTL(x)
	}
	w.compareTag(x)
}

// tagWhere returns a random tag that the registry has and that meets a condition, or a new one.
func (w *twins) tagWhere(meets func(*upstreamTag) bool) *upstreamTag {
	found := slices.DeleteFunc(slices.Clone(w.tags), func(x *upstreamTag) bool { return x.isDeleted || !meets(x) })
	if len(found) == 0 {
		return w.newTag()
	}
	return pick(w.Rand, found...)
}

func (x *upstreamTag) followsRegistry() bool { return !x.isRolledBack && len(x.recalled) == 0 }

func (w *twins) moveTag() { w.move(w.tagWhere(func(x *upstreamTag) bool { return !x.isRolledBack })) }

func (w *twins) pin() { w.pinTag(w.tagWhere((*upstreamTag).followsRegistry)) }

func (w *twins) pinTag(x *upstreamTag) {
	w.both("pin "+x.image(), func(p *pool) { p.pin(x.image()) })
	x.pinned = x.newest()
	w.compareTag(x)
}

// pinAndLose pins a tag whose image the registry then deletes.
func (w *twins) pinAndLose() {
	x := w.newTag()
	w.pinTag(x)
	w.logf("the registry deletes %s", x.image())
	deleteUpstream(w.hub, x.repo, x.tag, x.newest())
	x.isDeleted = true
	time.Sleep(fleetTTL)
	w.compareTag(x)
}

func (w *twins) rollBack() {
	x := w.tagWhere(func(x *upstreamTag) bool { return len(x.recalled) == 0 })
	if len(x.versions) < 2 {
		w.move(x)
	}
	earlier := pick(w.Rand, x.versions[:len(x.versions)-1]...).Top.Digest
	w.both(fmt.Sprint("roll back ", x.image(), " to ", earlier), func(p *pool) {
		p.command("tag", `{"image":"%s@%s","tag":%q}`, x.name(), earlier, x.tag)
	})
	x.isRolledBack = true
	w.compareTag(x)
}

func (w *twins) recall() {
	x := w.tagWhere(func(x *upstreamTag) bool { return !x.isRolledBack && !slices.Contains(x.recalled, x.newest()) })
	if len(x.versions) < 2 && w.IntN(4) > 0 {
		w.move(x)
	}
	digest := x.newest().Top.Digest.String()
	w.both("recall "+x.name()+"@"+digest, func(p *pool) { p.recall(x.name(), digest, "") })
	x.recalled = append(x.recalled, x.newest())
	if x.hasLostHistory {
		w.mayBeDenied = append(w.mayBeDenied, twinName{x.name(), x.tag})
	}
	w.compare(twinName{x.name(), x.tag}, twinName{x.name(), digest})
}

// undo takes back a decision about one tag.
func (w *twins) undo() {
	for _, i := range w.Perm(len(w.tags)) {
		switch x := w.tags[i]; {
		case x.isRolledBack:
			w.both("release "+x.image(), func(p *pool) { p.command("tag", `{"image":%q}`, x.image()) })
			x.isRolledBack = false
		case len(x.recalled) > 0:
			digest := x.recalled[0].Top.Digest.String()
			w.both("undo the recall of "+digest, func(p *pool) { p.recall(x.name(), digest, `,"undo":true`) })
			x.recalled = x.recalled[1:]
		case x.pinned != nil:
			w.both("unpin "+x.image(), func(p *pool) { p.command("unpin", `{"images":[%q]}`, x.image()) })
			defer func() { x.pinned = nil }()
		default:
			continue
		}
		w.awaitTTL(w.tags[i])
		w.compareTag(w.tags[i])
		return
	}
}

// purge purges an image soon after its first pull. The registry has deleted it, so that only a surviving copy could be served.
func (w *twins) purge() {
	x := w.newTag()
	time.Sleep(time.Duration(w.IntN(13)) * time.Second)
	deleteUpstream(w.hub, x.repo, x.tag, x.newest())
	x.isDeleted = true
	w.both("purge "+x.image(), func(p *pool) { p.command("purge", `{"images":[%q]}`, x.image()) })
	w.compare(twinName{x.name(), x.tag}, twinName{x.name(), x.newest().Top.Digest.String()})
}

func (w *twins) push() {
	x := &pushedImage{repo: fmt.Sprint(apps, "/app", w.IntN(1000)), tag: fmt.Sprint("p", len(w.pushed)), image: w.newImage()}
	if w.cluster.takesPushes && w.IntN(3) > 0 {
		x.repo = fmt.Sprint("docker.io/own/app", w.IntN(1000))
	}
	w.pushed = append(w.pushed, x)
	w.both("push "+x.repo+":"+x.tag, func(p *pool) { p.pushImage(x.repo, x.tag, x.image) })
	w.compare(twinName{x.repo, x.tag}, twinName{x.repo, x.image.Top.Digest.String()})
}

func (w *twins) pushAndDelete() {
	w.push()
	x := pick(w.Rand, w.pushed...)
	w.pushed = slices.DeleteFunc(w.pushed, func(other *pushedImage) bool { return other == x })
	digest := twinName{x.repo, x.image.Top.Digest.String()}
	w.compareAt(w.cluster.members, twinName{x.repo, x.tag})
	reference := pick(w.Rand, x.tag, digest.reference)
	w.both("delete "+x.repo+" "+reference, func(p *pool) {
		p.send("DELETE", "/v2/"+x.repo+"/manifests/"+reference, nil).is(w.t, http.StatusAccepted)
	})
	w.compare(digest)
	w.both("purge --deleted", func(p *pool) { p.command("purge", `{"deleted":true}`) })
	w.compare(digest)
	time.Sleep(2 * fleetTTL) // a tag under an upstream's name is cached like any other
	w.compare(twinName{x.repo, x.tag})
}

func (w *twins) join() {
	w.logf("a member joins")
	m := w.cluster.add()
	w.cluster.awaitReady(m)
	w.compareAt([]*pool{m}, w.names...)
}

func (w *twins) restart() {
	members := pick(w.Rand, w.cluster.members, w.cluster.members[:1], w.cluster.members[1:2])
	w.logf("%d members restart", len(members))
	w.cluster.restart(false, members...)
	w.compareAll()
	if len(members) > 1 { // The last one to stop has had the only replicas, and must not be missed before it has shared them again.
		w.cluster.settle()
	}
}

// rollOut replaces one member after the other, each with an empty disk.
func (w *twins) rollOut() {
	if w.cluster.isFull {
		w.cluster.fillDisks(len(w.log))
	}
	for _, m := range w.cluster.members {
		w.logf("%s gets an empty disk", m.cluster.Name)
		w.cluster.restart(true, m)
		if w.IntN(2) == 0 {
			w.compareAt([]*pool{m}, w.names...)
		}
		time.Sleep(pick(w.Rand, time.Second, time.Second, 40*time.Second))
	}
}

func (w *twins) rotate() {
	w.logf("the secret is rotated")
	w.cluster.rotateSecret("the second secret of this test\n")
}

// replaceAllDisks relies on the bucket, which lacks what was pushed under an upstream's name.
func (w *twins) replaceAllDisks() {
	isOnlyOnDisk := func(x *pushedImage) bool { return !strings.HasPrefix(x.repo, apps) }
	if !w.cluster.hasBucket || slices.ContainsFunc(w.pushed, isOnlyOnDisk) {
		return
	}
	w.logf("all disks are replaced")
	for _, x := range w.tags {
		x.hasLostHistory = true
	}
	w.cluster.restart(true, w.cluster.members...)
	w.compareAll()
}
