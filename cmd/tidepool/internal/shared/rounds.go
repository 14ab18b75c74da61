package shared

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
)

// rounds decides with which members a list is exchanged. A member that starts asks some others. One whose list has changed tells some
// others. So the list reaches members that were away or cut off, and a thousand members that start at once do not all connect to each other.
type rounds struct {
	asked chan struct{} // closed when another member has answered
	wake  chan struct{}

	mu       sync.Mutex
	answered bool            // by any member
	known    map[string]bool // the members of the last round
	pending  map[string]bool // members with which the list must be exchanged
}

// fanOut is to how many others a member tells what it has learned.
const fanOut = 3

func newRounds() *rounds {
	return &rounds{asked: make(chan struct{}), wake: make(chan struct{}, 1), pending: map[string]bool{}}
}

// add begins a round with a member.
func (x *rounds) add(member string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.pending[member] = true
	select {
	case x.wake <- struct{}{}:
	default:
	}
}

// next returns the members of the next round: those that are pending, and some at random. Each member that appears is met by about
// fanOut others, so that two parts of a cluster that find each other again have the same list at once.
func (x *rounds) next(others []string, some int) []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.answered {
		some = fanOut
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	now := map[string]bool{}
	for i, name := range others {
		now[name] = true
		if i < some || x.known != nil && !x.known[name] && rand.IntN(len(others)) < fanOut {
			x.pending[name] = true
		}
	}
	x.known = now
	maps.DeleteFunc(x.pending, func(name string, _ bool) bool { return !now[name] })
	return slices.Collect(maps.Keys(x.pending))
}

// finish records that a member has answered.
func (x *rounds) finish(member string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.answered {
		x.answered = true
		close(x.asked)
	}
	delete(x.pending, member)
}

func (x *rounds) isDone() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.pending) == 0
}
