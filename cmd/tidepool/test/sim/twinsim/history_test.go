package twinsim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
)

// history is everything that a seed decides. Both runs start each step at the same time, however long the earlier ones take.
type history struct {
	setup  setup
	fault  fault
	images []image // the ones that clients use before the outage

	before []step        // one after another
	pause  time.Duration // between those and the outage, which decides whether TTLs and tokens have expired
	during []step        // each at its time
	length time.Duration // of the outage
	after  []step        // each at its time, soon after the recovery
}

type topology string

const (
	single  topology = "one server"
	cluster topology = "a cluster"
	site    topology = "a site behind a central cache"
)

// setup is how the servers are deployed and configured. All other settings have their defaults.
type setup struct {
	topology          topology
	isVirtual         bool // clients use a virtual upstream of corp and then hub
	hasSecondEndpoint bool
	hasBucket         bool // with cached: true
	hostsInBucket     bool // the virtual upstream begins with a hosted registry, which takes the pushes
	hasCredentials    bool
	takesPushes       bool // under hub's name
	isAged            bool // the disks are full of old images
	isHTTP1           bool // the registries do not speak HTTP/2

	wellKnown habits.WellKnown // if set, the only upstream
}

// image is a tag, usually in a repository of its own.
type image struct {
	repo, registry string
	hasIndex       bool
	isOnlyInBucket bool   // another server has pulled it
	otherTag       string // of a further image in the same repository
}

func (m image) tag() string { return cmp.Or(m.otherTag, tag) }

// step is an operation on an image.
type step struct {
	*operation
	image  image
	at     time.Duration // since the outage began
	entry  int           // selects the cluster member that the client uses
	client runtime
	isUser bool // the client logs in

	wantsCurrent bool // a stale digest is a failure
}

func (s step) String() string {
	text := fmt.Sprintf("%s %s of %s", s.name, s.image.repo, s.image.registry)
	if s.usesRuntime {
		text += " with " + s.client.agent
	}
	return text
}

const (
	tagTTL = 5 * time.Minute

	// No step begins in the last moments of an outage, where its retry would succeed only because the outage is over.
	quietEnd = 30 * time.Second
)

// dice makes the random choices of a history.
type dice struct{ *rand.Rand }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

func anyOf[T any](d dice, all ...T) T { return all[d.IntN(len(all))] }

// author writes a history.
type author struct {
	dice
	*history
	published int
}

// newHistory takes the deployments and the faults in turn, so that consecutive seeds cover all their combinations.
func newHistory(seed uint64, failing []*component) *history {
	a := &author{dice: dice{rand.New(rand.NewPCG(seed, 0))}, history: new(history)}
	deployments := []setup{{topology: single}, {topology: cluster}, {topology: site}, {topology: single, isVirtual: true}}
	a.chooseSetup(deployments[seed%uint64(len(deployments))])
	faults := faultsOf(failing)
	a.fault = faults[seed/uint64(len(deployments))%uint64(len(faults))]
	a.fault.registry = hub
	if a.setup.isVirtual && !a.oneIn(3) {
		a.fault.registry = corp
	}
	a.setup.hasCredentials = a.setup.hasCredentials || a.fault.component == secretFiles
	if a.fault.component == bucket {
		a.setup.hasBucket = true
		a.setup.hostsInBucket = a.setup.isVirtual && a.setup.topology != site
		a.setup.takesPushes = a.setup.takesPushes || a.setup.hostsInBucket
	}
	a.chooseImages()
	a.writeOutage()
	a.writeBefore()
	a.writeAfter()
	return a.history
}

func (a *author) chooseSetup(s setup) {
	s.isVirtual = s.isVirtual || s.topology != single && a.oneIn(3)
	s.hasSecondEndpoint = a.oneIn(5)
	s.hasBucket = a.oneIn(3)
	s.hasCredentials = a.oneIn(3)
	s.takesPushes = a.oneIn(2)
	s.isAged = a.oneIn(5)
	s.isHTTP1 = a.oneIn(4)
	a.setup = s
}

func (a *author) newImage(prefix string) image {
	a.published++
	m := image{repo: fmt.Sprint("team/", prefix, a.published), registry: hub, hasIndex: a.oneIn(2)}
	if a.setup.isVirtual && a.oneIn(3) {
		m.registry = corp
	}
	return m
}

func (a *author) newStep(op *operation, m image) step {
	return step{operation: op, image: m, entry: a.IntN(clusterSize), client: anyOf(a.dice, patientContainerd, currentContainerd)}
}

func (a *author) chooseImages() {
	for range 4 {
		a.images = append(a.images, a.newImage("app"))
	}
	a.images[0].isOnlyInBucket = a.setup.hasBucket
	if a.setup.hostsInBucket {
		a.images[1] = image{repo: "team/hosted", registry: hosted}
	}
}

// writeBefore caches the images and most of the lookups that the outage has. Then it moves some tags without anybody noticing.
func (a *author) writeBefore() {
	for _, m := range a.images {
		if m.isOnlyInBucket {
			continue
		}
		a.before = append(a.before, a.newStep(pull, m))
		for _, op := range lookups {
			if has(a.during, op, m) && !a.oneIn(5) {
				a.before = append(a.before, a.newStep(op, m))
			}
		}
	}
	for _, m := range a.images {
		if a.oneIn(4) && m.registry != hosted {
			a.before = append(a.before, a.newStep(moveTag, m))
		}
	}
	a.pause = anyOf(a.dice, 0, tagTTL-time.Minute, tagTTL, tagTTL, 2*tagTTL) + 10*time.Second
}

func (a *author) writeOutage() {
	a.length = anyOf(a.dice, 3*time.Minute, 3*time.Minute, 4*time.Minute, 7*time.Minute, 12*time.Minute)
	for range 10 + a.IntN(10) {
		s := a.anyStep()
		span := anyOf(a.dice, time.Minute, a.length-quietEnd) // The first minute matters most, because nothing is known yet.
		s.at = time.Duration(a.Int64N(int64(span))).Truncate(100 * time.Millisecond)
		a.during = append(a.during, s)
	}
	// Health can report only what clients run into, so some of them need the failing registry for long enough.
	for _, left := range []time.Duration{150 * time.Second, 120 * time.Second, 90 * time.Second, 60 * time.Second} {
		s := a.newStep(pull, a.newImage("new"))
		s.image.registry = a.fault.registry
		s.at = a.length - left
		a.during = append(a.during, s)
	}
	slices.SortStableFunc(a.during, func(x, y step) int { return cmp.Compare(x.at, y.at) })
	a.during = slices.DeleteFunc(slices.Clone(a.during), a.overtakes)
}

// overtakes reports whether a step changes an image while an earlier one may still be waiting for it. The two runs could then disagree
// merely about their order. Listing an image is such a change, because nodes that may run the listed digest get no earlier one.
func (a *author) overtakes(s step) bool {
	isChange := s.operation == moveTag || s.operation == warmList
	return isChange && slices.ContainsFunc(a.during, func(earlier step) bool {
		return earlier.image == s.image && earlier.at < s.at && s.at-earlier.at <= overdueAfter+slack
	})
}

func (a *author) anyStep() step {
	known := anyOf(a.dice, a.images...)
	switch n := a.IntN(20); {
	case n < 7:
		return a.newStep(pull, known)
	case n < 9:
		return a.newStep(anyOf(a.dice, pull, pull, why), a.newImage("new"))
	case n < 10 && known.registry != hosted:
		return a.newStep(moveTag, known)
	case n < 12 && a.setup.takesPushes:
		m := a.newImage("pushed")
		m.registry = hub
		if a.setup.hostsInBucket {
			m.registry = hosted
		}
		return a.newStep(push, m)
	case n < 16:
		return a.newStep(anyOf(a.dice, lookups...), known)
	}
	return a.newStep(anyOf(a.dice, commands...), known)
}

// writeAfter repeats whatever clients have tried during the outage, because that is where something may be stuck.
func (a *author) writeAfter() {
	at := a.length + recoveryTime
	for _, s := range a.during {
		if s.operation == push {
			s.image.repo += "-again"
		}
		if s.operation != moveTag && !has(a.after, s.operation, s.image) {
			at += 10 * time.Millisecond
			s.at = at
			a.after = append(a.after, s)
		}
	}
	for _, m := range a.images {
		if s := a.newStep(pull, m); a.moves(s.image) {
			s.at = a.length + 2*recoveryTime
			s.wantsCurrent = true
			a.after = append(a.after, s)
		}
	}
}

func has(steps []step, op *operation, m image) bool {
	return slices.ContainsFunc(steps, func(s step) bool { return s.operation == op && s.image == m })
}

// moves reports whether the image's tag moves at any time.
func (h *history) moves(m image) bool { return has(h.before, moveTag, m) || has(h.during, moveTag, m) }
