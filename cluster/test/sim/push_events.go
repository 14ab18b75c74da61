package sim

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
)

// pushEvent is what happens to a cluster while clients push.
type pushEvent struct {
	members int // at the start; 0: three to five
	happen  func(*Sim) error
}

// PushEvents returns the names of what RunPushes can have happen.
func PushEvents() []string { return slices.Sorted(maps.Keys(pushEvents)) }

// outage is how long a member is away or cut off.
const outage = 20 * time.Second

var pushEvents = map[string]pushEvent{
	"nothing":           {3, func(*Sim) error { return nil }},
	"join 1 to 2":       {1, func(s *Sim) error { return s.join(1) }},
	"join 3 to 4":       {3, func(s *Sim) error { return s.join(1) }},
	"join 2 to 8":       {2, func(s *Sim) error { return s.join(6) }},
	"leave":             {3, func(s *Sim) error { return s.leave(s.anyMember()) }},
	"restart":           {3, func(s *Sim) error { return s.thenStart(s.leave(s.anyMember())) }},
	"restart of a pair": {2, func(s *Sim) error { return s.thenStart(s.leave(s.anyMember())) }},
	"restart of all":    {3, func(s *Sim) error { return s.thenStart(s.leaveAll()) }},
	"kill":              {3, func(s *Sim) error { return s.crash(s.anyMember(), false) }},
	"kill of a pair":    {2, func(s *Sim) error { return s.thenStart(s.crash(s.anyMember(), false)) }},
	"power cut":         {3, func(s *Sim) error { return s.thenStart(s.crash(s.anyMember(), true)) }},
	"empty disk":        {3, func(s *Sim) error { return s.thenStart(s.wipe(s.anyMember())) }},
	"cut off":           {3, func(s *Sim) error { return s.cutFor(1, false, outage) }},
	"cut off one way":   {3, func(s *Sim) error { return s.cutFor(1, true, outage) }},
	"cut off for 3 s":   {3, func(s *Sim) error { return s.cutFor(1, false, 3*time.Second) }},
	"cut in halves":     {4, func(s *Sim) error { return s.cutFor(2, false, outage) }},

	"crash and rollout":            {3, func(s *Sim) error { return s.crashAndRoll(false) }},
	"crash and rollout, new names": {3, func(s *Sim) error { return s.crashAndRoll(true) }},
	"crash and rollout of a pair":  {2, func(s *Sim) error { return s.crashAndRoll(false) }},
	"two empty disks":              {3, (*Sim).loseDisks},
	"kill of 2 in 8":               {8, (*Sim).killUnrelated},
	"lost at different times":      {5, (*Sim).loseAtDifferentTimes},
	"hanging disk":                 {3, (*Sim).freezeDisk},
	"full disk":                    {3, (*Sim).fillDisk},
	"old snapshot":                 {3, (*Sim).restoreSnapshot},
	"clone":                        {3, (*Sim).startClone},
	"import, kill of 4 in 5":       {5, (*Sim).importAndKill},
	"many tags, join":              {2, func(s *Sim) error { return s.withManyTags(func(*member) error { return s.join(4) }) }},
	"many tags, leave":             {3, func(s *Sim) error { return s.withManyTags(s.leave) }},
	"many tags, kill":              {3, func(s *Sim) error { return s.withManyTags(func(m *member) error { return s.crash(m, false) }) }},

	"random": {0, (*Sim).randomEvents},
}

func (s *Sim) anyMember() *member { return s.one(s.live()).member }

func (s *Sim) join(n int) error {
	for range n {
		s.found()
	}
	return s.startAll()
}

// thenStart starts all members again after an outage, unless err says that they could not be ended.
func (s *Sim) thenStart(err error) error {
	if err != nil {
		return err
	}
	time.Sleep(outage)
	return s.startAll()
}

// leaveAll stops all members in good order, at once or half a second apart.
func (s *Sim) leaveAll() error {
	live, pause := s.live(), time.Duration(s.random.IntN(2))*time.Second/2
	errs := make([]error, len(live))
	var leaving sync.WaitGroup
	for i, r := range live {
		leaving.Go(func() { errs[i] = s.leave(r.member) })
		time.Sleep(pause)
	}
	leaving.Wait()
	return errors.Join(errs...)
}

// cutOff keeps n random members from reaching the others, and unless oneWay the others from reaching them.
func (s *Sim) cutOff(n int, oneWay bool) {
	var ways []networktest.Way
	order := s.random.Perm(len(s.members))
	for _, i := range order[:n] {
		s.logf("%s is cut off; one way: %t", s.members[i].name, oneWay)
		for _, j := range order[n:] {
			a, b := s.members[i].host(), s.members[j].host()
			ways = append(ways, networktest.Way{From: a, To: b})
			if !oneWay {
				ways = append(ways, networktest.Way{From: b, To: a})
			}
		}
	}
	s.net.Cut(ways...)
	s.cutAir()
	s.tell(nil)
}

func (s *Sim) cutFor(n int, oneWay bool, long time.Duration) error {
	s.cutOff(n, oneWay)
	time.Sleep(long)
	s.heal()
	return nil
}

// randomEvents has eight things happen, each while changes are under way.
func (s *Sim) randomEvents() error {
	for range 8 {
		for range 3 {
			random := rand.New(rand.NewPCG(s.random.Uint64(), 0))
			s.asking.Go(func() { s.clients.askAnything(random, action(random.IntN(int(deleteDigest)+1))) })
		}
		time.Sleep(s.between(0, 12*travel))
		if err := s.randomEvent(); err != nil {
			return err
		}
		pause := s.between(0, 12*time.Second)
		time.Sleep(min(pause, 3*time.Second)) // leases and silent members take that long
		s.rest(pause - 3*time.Second)
	}
	return nil
}

func (s *Sim) randomEvent() error {
	live := s.live()
	if len(live) == 0 {
		return s.startAll()
	}
	m := s.one(live).member
	switch n := s.random.IntN(26); {
	case n >= 20:
		return s.randomLoss(m, n-20)
	case n < 4:
		s.logf("%s crashes", m.name)
		return s.crash(m, n == 0)
	case n < 5 && !s.wiped && len(live) > 1:
		s.logf("%s loses its disk", m.name)
		return s.wipe(m)
	case n < 7 && m.disk.works():
		s.logf("%s leaves", m.name)
		return s.leave(m)
	case n < 9:
		m = s.found()
		s.logf("%s joins", m.name)
		return s.start(m)
	case n < 12:
		s.cutOff(1+s.random.IntN(len(s.members)/2), n == 9)
	case n < 14:
		s.heal()
	case n < 16:
		return s.jump(m)()
	default:
		if i := slices.IndexFunc(s.members, func(m *member) bool { return m.run == nil && !m.retired }); i >= 0 {
			s.after.Wait() // see startAll
			return s.restart(s.members[i])
		}
	}
	return nil
}

// randomLoss has one of the events happen that threaten replicas.
func (s *Sim) randomLoss(m *member, n int) error {
	switch {
	case n == 0 && s.pushCopies > 1: // a full disk with the only replica gives up deleted images, which the model forbids
		s.logf("the disk of %s is full, or has space again", m.name)
		m.disk.byQuota.Store(true)
		m.disk.full.Store(!m.disk.full.Load())
		s.disturb()
	case n == 1 && m.disk.works():
		s.logf("the disk of %s hangs", m.name)
		m.run.serves.Store(false)
		m.disk.freeze()
		time.Sleep(time.Second)
		s.rest(s.between(0, 2*outage))
		m.disk.thaw()
		m.run.serves.Store(true)
		s.disturb()
	case n == 2 && len(s.live()) > 1: // without a survivor, nobody would know that anything is lost
		s.heal()
		s.rest(repairTime)
		s.checkReportedReplicas(false)
		s.logf("%s loses its disk after a quiet time", m.name)
		return s.wipe(m)
	case n > 2 && !s.unsafeToRoll(m):
		s.heal()
		s.rest(notice)
		s.logf("%s is replaced; under a new name: %t", m.name, n == 3)
		return s.roll(m, n == 3)
	}
	return nil
}
