package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cache/content"
)

// PushOptions say what RunPushes simulates.
type PushOptions struct {
	Seed   uint64
	Event  string // one of PushEvents
	Copies int    // of each pushed image
	Gossip bool   // see Options
	Log    *zap.Logger
}

const (
	pushClients = 4
	// Clients ask for beforeEvent, while the event lasts, and for afterEvent.
	beforeEvent, afterEvent = 8 * time.Second, 10 * time.Second
)

// RunPushes has clients push, pull and delete images while something happens to the cluster. It checks that all answers are those of
// one registry. It must be called in a bubble.
func RunPushes(ctx context.Context, o PushOptions) (PushResult, error) {
	event, ok := pushEvents[o.Event]
	if !ok {
		return PushResult{}, fmt.Errorf("there is no event %q: name one of %q", o.Event, PushEvents())
	}
	s, err := newSim(ctx, Options{Seed: o.Seed, Members: event.members, Gossip: o.Gossip, Log: o.Log})
	if err != nil {
		return PushResult{}, err
	}
	s.replicas, s.pushCopies = 1, o.Copies
	s.clients = NewClients(2, 4, fmt.Sprint(o.Seed), s.targets)
	counted, err := s.runPushes(event)
	err = errors.Join(err, s.end(), os.RemoveAll(s.dir))
	all := s.clients.Result()
	counted.Faults, counted.Log = append(all.Faults, s.result.Faults...), s.story.String()+all.Log
	return counted, err
}

// targets returns the members that take requests.
func (s *Sim) targets() (all []Target) {
	for _, r := range s.live() {
		if r.serves.Load() {
			all = append(all, r)
		}
	}
	return all
}

// runPushes returns what the clients have counted until the event was over.
func (s *Sim) runPushes(event pushEvent) (counted PushResult, err error) {
	for range s.o.Members {
		s.found()
	}
	if err := s.startAll(); err != nil {
		return counted, err
	}
	time.Sleep(2 * notice)
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for i := range uint64(pushClients) {
		clients.Go(func() { s.clients.Run(rand.New(rand.NewPCG(s.o.Seed, i)), time.Second, stop) })
	}
	time.Sleep(beforeEvent)
	s.clients.Event()
	err = event.happen(s)
	time.Sleep(afterEvent)
	close(stop)
	clients.Wait()
	s.asking.Wait()
	counted = s.clients.result
	if err != nil {
		return counted, err
	}
	return counted, s.pullAll()
}

// startAll starts the members that do not run.
func (s *Sim) startAll() error {
	s.after.Wait() // what is left of a crashed one has its address for gossip
	for _, m := range s.members {
		if m.run == nil && !m.retired {
			if err := s.restart(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// pullAll ends all faults. Then each request must be answered, and each image must have its replicas, unless all of them were destroyed
// before a repair could have finished.
func (s *Sim) pullAll() error {
	s.checkReportedReplicas(false)
	s.heal()
	for _, m := range s.members {
		m.disk.full.Store(false)
	}
	if err := s.startAll(); err != nil {
		return err
	}
	time.Sleep(time.Minute)
	if !s.mayHaveLost && slices.ContainsFunc(s.live(), func(r *running) bool { return r.claims.Complete() != nil }) {
		if !s.wiped {
			s.fail("requests are refused a minute after the last fault")
		}
		time.Sleep(missingPatience) // the data directories that were destroyed may make up a majority
	}
	s.checkReportedReplicas(!s.mayHaveLost)
	for _, repo := range s.clients.repos {
		if !s.mayHaveLost {
			s.checkCopies(repo)
		}
	}
	if n := s.clients.PullAll(s.random); n > 0 && !s.mayHaveLost {
		s.fail("%d requests are still refused", n)
	}
	return nil
}

// missingPatience is how long members wait for a missing one.
const missingPatience = 10 * time.Minute

// checkCopies checks that each tag that a member has is, with its layer, at as many members as an image has copies.
func (s *Sim) checkCopies(repo *repository) {
	for tag := range tagsPerRepo {
		name := repo.ref().Tagged(fmt.Sprintf("t%d", tag))
		copies := map[content.Digest]int{}
		for _, r := range s.live() {
			if p, ok := r.store.FindPin(cache.PushOwner, name); ok && r.store.Holds(p.Parts[len(p.Parts)-1].Digest) {
				copies[p.Manifest()]++
			} else if ok {
				s.fail("%s has %s without its layer", r.member.name, name)
			}
		}
		for _, n := range copies {
			if n != min(s.pushCopies, len(s.live())) || len(copies) > 1 {
				s.fail("%s has these copies: %v", name, copies)
			}
		}
	}
}
