package twinsim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
)

// accountHistory is everything that a seed decides for the runs with and without an account.
type accountHistory struct {
	setup  accountSetup
	images []image // published before the first event
	events []event // in the order of their times
}

// accountSetup is how the servers are deployed and configured. All other settings have their defaults.
type accountSetup struct {
	setup
	mirror           mirrorPosition
	hasUsers         bool
	limitsRequests   bool
	bans             bool // the registry bans an address after a burst
	getsAccountLater bool
	losesDisk        bool
}

func (s accountSetup) String() string {
	return fmt.Sprintf("%s at %s; mirror: %s, bucket: %t, users: %t, request limit: %t, bans: %t",
		s.topology, s.wellKnown.Name, s.mirror, s.hasBucket, s.hasUsers, s.limitsRequests, s.bans)
}

// mirrorPosition is where mirror.gcr.io is among the endpoints.
type mirrorPosition string

const (
	noMirror    mirrorPosition = "none"
	mirrorLast  mirrorPosition = "last"
	mirrorFirst mirrorPosition = "first"
)

// event is a client's step, or else a change to the registry or the servers.
type event struct {
	step
	change      func(*accountWorld)
	description string // of the change

	incident   *incident     // that goes on, or that a server may not have recovered from yet
	sinceBegan time.Duration // of the incident
	hasAccount bool          // in the twin
	isDeleted  bool          // the registry has deleted something in the step's repository
}

const (
	keptRepo = "archive/tool" // has on_delete: keep
	rounds   = 2

	// pastTTL follows each change at the registry. The twin revalidates some tags sooner, so until then the runs may rightly differ.
	pastTTL     = 2*tagTTL + time.Minute
	restartTime = time.Minute
)

// accountAuthor writes an accountHistory.
type accountAuthor struct {
	dice
	*accountHistory
	present event   // its time and circumstances
	public  []image // that clients have asked for
	private []image
	deleted []image
}

// newAccountHistory takes the topologies and the registries in turn, so that consecutive seeds cover their combinations.
func newAccountHistory(seed uint64) *accountHistory {
	a := &accountAuthor{dice: dice{rand.New(rand.NewPCG(seed, 1))}, accountHistory: new(accountHistory)}
	a.chooseSetup([]topology{single, cluster, site}[seed%3], []habits.WellKnown{habits.DockerHub, habits.GHCR, habits.DockerHub}[seed/3%3])
	a.writeFirstPulls()
	incidents := a.incidents()
	chosen := [rounds]*incident{anyOf(a.dice, anyOf(a.dice, anonymousIncidents, generalIncidents)...), anyOf(a.dice, incidents...)}
	a.setup.losesDisk = chosen[1].fault.isOfDisk()
	accountRound := -1
	if a.setup.getsAccountLater {
		accountRound = a.IntN(rounds)
	}
	for round := range rounds {
		a.writeChanges()
		a.writeOrdinaryUse()
		a.writeIncident(chosen[round], round == accountRound)
	}
	return a.accountHistory
}

func (a *accountAuthor) chooseSetup(t topology, registry habits.WellKnown) {
	a.setup = accountSetup{
		setup: setup{topology: t, wellKnown: registry, hasBucket: a.oneIn(5)}, mirror: noMirror,
		hasUsers: a.oneIn(2), limitsRequests: a.oneIn(3), bans: a.oneIn(3), getsAccountLater: a.oneIn(3),
	}
	if registry == habits.DockerHub && a.oneIn(3) {
		a.setup.mirror = anyOf(a.dice, mirrorLast, mirrorLast, mirrorFirst)
	}
	a.present.hasAccount = !a.setup.getsAccountLater
}

func (a *accountAuthor) incidents() []*incident {
	failing := slices.Concat(components, []*component{disk, secretFiles})
	if a.setup.hasBucket {
		failing = append(failing, bucket)
	}
	return slices.Concat(anonymousIncidents, generalIncidents, componentIncidents(failing))
}

func (a *accountAuthor) wait(d time.Duration) {
	a.present.at += d
	a.present.sinceBegan += d
}

func (a *accountAuthor) addChange(description string, change func(*accountWorld)) {
	e := a.present
	e.description, e.change = description, change
	a.events = append(a.events, e)
}

// addStep adds a step of an anonymous client or the operator. Some of the pauses after it outlast the short use of an anonymous token.
func (a *accountAuthor) addStep(op *operation, m image) *event {
	e := a.present
	e.operation, e.image, e.entry, e.client = op, m, a.IntN(clusterSize), anyOf(a.dice, patientContainerd, currentContainerd)
	e.isDeleted = a.isDeleted(m)
	a.events = append(a.events, e)
	a.wait(anyOf(a.dice, 7*time.Second, 13*time.Second, 23*time.Second))
	return &a.events[len(a.events)-1]
}

// addPrivilegedPull adds a pull that may use all of the account's permissions.
func (a *accountAuthor) addPrivilegedPull(m image) {
	if a.setup.hasUsers && !a.oneIn(4) {
		a.addStep(anyOf(a.dice, pull, pullWithPodman), m).isUser = true
	} else {
		a.addStep(warm, m)
	}
}

func (a *accountAuthor) newImage(repo, otherTag string) image {
	m := image{repo: repo, otherTag: otherTag, registry: a.setup.wellKnown.Name, hasIndex: a.oneIn(2)}
	a.images = append(a.images, m)
	return m
}

// writeFirstPulls uses each kind of namespace: Docker's own, a stranger's, the account's, and another one that has a private repository.
func (a *accountAuthor) writeFirstPulls() {
	for _, repo := range []string{"library/base", "vendor/tool", keptRepo, habits.User + "/site", "partner/sdk"} {
		m := a.newImage(repo, "")
		a.public = append(a.public, m)
		a.addStep(anyOf(a.dice, pull, pull, pullWithPodman), m)
		if a.oneIn(3) {
			a.addStep(pin, m)
		}
	}
	for _, repo := range privateRepos {
		a.private = append(a.private, a.newImage(repo, ""))
	}
}

// newPublicImage returns an image in a new repository, or a new tag in a known one.
func (a *accountAuthor) newPublicImage() image {
	var m image
	if known := anyOf(a.dice, a.public...); a.oneIn(2) && !a.isDeleted(known) {
		m = a.newImage(known.repo, fmt.Sprint("v", len(a.public)))
		a.images = a.images[:len(a.images)-1] // Lists must not have it before its time.
		a.addChange("publish "+m.name(), func(w *accountWorld) { w.publish(m) })
	} else {
		m = a.newImage(fmt.Sprint(anyOf(a.dice, "vendor", "community", "partner"), "/new", len(a.images)), "")
	}
	a.public = append(a.public, m)
	return m
}

func (a *accountAuthor) isDeleted(m image) bool {
	return slices.ContainsFunc(a.deleted, func(other image) bool { return other.repo == m.repo })
}

// writeChanges moves and deletes some images at the registry.
func (a *accountAuthor) writeChanges() {
	for _, m := range slices.Concat(a.public, a.private) {
		switch n := a.IntN(16); {
		case a.isDeleted(m):
		case n < 4:
			a.addChange("move "+m.name(), func(w *accountWorld) { w.publish(m) })
		case m.isPrivate():
		case n == 4:
			a.deleted = append(a.deleted, m)
			a.addChange("delete the tag "+m.name(), func(w *accountWorld) { w.ownRegistry().Untag(m.repo, m.tag()) })
		case n == 5 && m.repo != "library/base":
			a.deleted = append(a.deleted, m)
			a.addChange("delete the repository "+m.repo, func(w *accountWorld) { w.deleteRepository(m.repo) })
		}
	}
	a.wait(pastTTL)
}

// writeOrdinaryUse has steps while the registry works. The pause after them decides whether TTLs and tokens have expired in the incident.
func (a *accountAuthor) writeOrdinaryUse() {
	switch m := anyOf(a.dice, a.public...); a.IntN(4) {
	case 0:
		a.addStep(anyOf(a.dice, pullDespite401, pullDespite404), m)
		a.addStep(pullByDigest, m)
		a.wait(pastTTL)
	case 1: // Only a stranger's tags have a TTL in the twin too.
		a.addStep(rollOut, a.public[1])
		a.addStep(pull, a.newPublicImage())
	}
	for _, m := range a.deleted {
		a.addStep(anyOf(a.dice, pull, pull, pin), m)
	}
	a.writeSteps(6)
	if a.oneIn(2) {
		a.writeChanges()
	} else {
		a.wait(anyOf(a.dice, 0, tagTTL/2, pastTTL))
	}
}

func (a *accountAuthor) writeSteps(n int) {
	for range n {
		known := anyOf(a.dice, a.public...)
		switch n := a.IntN(20); {
		case n < 7:
			a.addStep(anyOf(a.dice, pull, pull, pullWithPodman), known)
		case n < 9:
			a.addStep(pullByDigest, known)
		case n < 11:
			a.addStep(anyOf(a.dice, pull, pullWithPodman, pullByDigest), a.newPublicImage())
		case n < 13:
			a.addStep(anyOf(a.dice, readTags, listReferrers, missAttestation, readLayer, pin), known)
		case n < 15:
			a.addPrivilegedPull(known)
			a.addStep(anyOf(a.dice, pull, pullByDigest), known)
		case n < 16:
			a.addPrivilegedPull(a.newPublicImage())
		case n < 18:
			m := anyOf(a.dice, a.private...)
			a.addPrivilegedPull(m)
			a.addStep(anyOf(a.dice, pull, pullByDigest, readLayer), m)
		default:
			a.addStep(anyOf(a.dice, pull, pullWithPodman, pullByDigest, readTags, readLayer), anyOf(a.dice, a.private...))
		}
	}
}

func (a *accountAuthor) writeIncident(i *incident, addsAccount bool) {
	isLocal := i.fault.isLocal() // A server could not start then.
	if addsAccount && (isLocal || a.oneIn(2)) {
		a.writeAccount()
	}
	a.present.incident, a.present.sinceBegan = i, 0
	a.addChange("BEGIN: "+i.name, func(w *accountWorld) { w.endIncident = i.begin(w.world) })
	switch {
	case addsAccount && !a.present.hasAccount:
		a.writeAccount()
	case !isLocal && a.oneIn(4): // After a day, private content would have expired.
		a.writeRestart(anyOf(a.dice, 0, 25*time.Hour))
	}
	a.writeSteps(10)
	a.wait(quietEnd)
	a.addChange("END: "+i.name, func(w *accountWorld) { w.endIncident() })
	a.addChange("the clients finish", (*accountWorld).awaitClients)
	a.wait(i.backoff + 3*recoveryTime)
	a.present.incident = nil
	a.writeSteps(3)
}

func (a *accountAuthor) writeAccount() {
	a.present.hasAccount = true
	a.addChange("the twin gets the account", (*accountWorld).configureAccount)
	if a.oneIn(2) {
		a.addChange("reload", func(w *accountWorld) { w.Reload(w.exits...) })
	} else {
		a.writeRestart(0)
	}
}

func (a *accountAuthor) writeRestart(downtime time.Duration) {
	a.addChange("stop", func(w *accountWorld) { w.Stop(w.servers...) })
	a.wait(restartTime + downtime)
	a.addChange("start", func(w *accountWorld) { w.Start(w.servers...) })
	a.wait(restartTime)
}

func (m image) name() string { return m.repo + ":" + m.tag() }
