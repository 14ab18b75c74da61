package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// clients ask at the same time, each any member for each request, as behind a balancer.
const clients = 32

// played is what came of a trace.
type played struct {
	requests int   // that were answered
	owned    []int // by the member that owns the requested object
}

// load plays a trace to ten members, and reads at each how much it has served that no other had.
func load(ctx context.Context, o options, r *report) error {
	n, within := 30_000, 30*time.Second
	if o.short {
		n, within = 6_000, 8*time.Second
	}
	p, err := startPool(ctx, o, 10)
	if err != nil {
		return err
	}
	defer p.stop()
	done, err := p.ask(ctx, stock(p.origin, zipf(n), size), within)
	if err != nil {
		return err
	}
	by, err := p.served()
	r.add(figure{What: "requests served by the busiest member / mean, Zipf(1.0)", Members: len(p.members), Value: unevenness(by), Digits: 2,
		Note: fmt.Sprintf("%d requests; %.2f if only owners served", done.requests, unevenness(done.owned))})
	return err
}

// unevenness is the largest of some counts in times their mean.
func unevenness(by []int) float64 {
	most, sum := 0, 0
	for _, n := range by {
		most, sum = max(most, n), sum+n
	}
	return float64(most) * float64(len(by)) / float64(max(1, sum))
}

// ask requests objects in order, each from a random member, until all are done or the time is up.
func (p *pool) ask(ctx context.Context, things []thing, within time.Duration) (done played, err error) {
	var randoms []*rand.Rand
	for client := range uint64(clients) {
		randoms = append(randoms, rand.New(rand.NewPCG(5, client)))
	}
	done.requests, err = rig.Load(ctx, clients, within, func(client, n int) error {
		if n >= len(things) {
			return rig.ErrDone
		}
		_, err := p.members[randoms[client].IntN(len(p.members))].Registry.Verify(ctx, things[n].path, things[n].content.Digest())
		return err
	})
	done.owned = make([]int, len(p.members))
	for _, x := range things[:done.requests] {
		done.owned[p.owner(x.ref)]++
	}
	return done, err
}

// served returns how many requests each member has answered without another one.
func (p *pool) served() ([]int, error) {
	by := make([]int, len(p.members))
	for i, m := range p.members {
		all, err := programtest.Metrics(m.Admin)
		if err != nil {
			return nil, err
		}
		for _, tier := range []cache.Tier{cache.FromMemory, cache.FromDisk, cache.FromFlight, cache.FromUpstream} {
			by[i] += int(all[`tidepool_cache_opened_total{tier="`+tier.String()+`"}`])
		}
	}
	return by, nil
}
