package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Of the two members that matter here, one has clients come by plain http and is asked for what it does not own; the
// other owns that, and has clients come by TLS.
const (
	asked  = 0
	owning = 1
)

const hopRepo = "library/hop"

// hop measures what it costs to be sent on to the owner: until the first byte, and in bytes a second.
func hop(ctx context.Context, o options, r *report) error {
	p, err := startPool(ctx, o, 3, owning)
	if err != nil {
		return err
	}
	defer p.stop()
	return errors.Join(p.firstBytes(ctx, o, r), p.throughput(ctx, o, r))
}

// owned are n new blobs that a member owns, in its store already.
func (p *pool) owned(ctx context.Context, by, n int, size int64, seed uint64) (all []*origintest.Content, err error) {
	for end := seed + uint64(100*n); len(all) < n; seed++ { // a third of them, give or take
		if seed == end {
			return nil, fmt.Errorf("%s owns %d of %d blobs", rig.MemberName(by), len(all), 100*n)
		}
		c := origintest.Synthetic(seed, size)
		if p.owner(content.Ref{Registry: "docker.io", Repo: hopRepo, Kind: content.KindBlob, Digest: c.Digest()}) != by {
			continue
		}
		p.origin.PutBlob(hopRepo, c)
		if _, err := p.members[by].Registry.Verify(ctx, hopPath(c), c.Digest()); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

func hopPath(c *origintest.Content) string { return rig.BlobPath(hopRepo, c.Digest()) }

// firstBytes asks one member for what it owns and for what another does, in turn, each blob once.
func (p *pool) firstBytes(ctx context.Context, o options, r *report) error {
	n := 300
	if o.short {
		n = 100
	}
	const size = 256 << 10
	here, err := p.owned(ctx, asked, n, size, 1<<32)
	if err != nil {
		return err
	}
	there, err := p.owned(ctx, owning, n, size, 2<<32)
	if err != nil {
		return err
	}
	var local, hop []time.Duration
	for i := range n {
		a, err := p.measured(ctx, asked, here[i], "disk", "memory")
		if err != nil {
			return err
		}
		b, err := p.measured(ctx, asked, there[i], "peer")
		if err != nil {
			return err
		}
		local, hop = append(local, a.FirstByte), append(hop, b.FirstByte)
	}
	added := median(hop) - median(local)
	r.add(figure{What: "extra time to first byte through a peer", Members: len(p.members),
		Value: rig.Milliseconds(added), Unit: "ms", Digits: 2,
		Note: fmt.Sprintf("%.2f ms vs. %.2f; 99th percentile %.2f vs. %.2f", rig.Milliseconds(median(hop)), rig.Milliseconds(median(local)),
			rig.Milliseconds(rig.Percentile(hop, 99)), rig.Milliseconds(rig.Percentile(local, 99)))})
	return nil
}

// measured asks for what is not looked at but for its length, which was proven when it came, and checks where it was.
func (p *pool) measured(ctx context.Context, at int, c *origintest.Content, tiers ...string) (rig.Response, error) {
	a, err := p.members[at].Registry.Get(ctx, hopPath(c))
	if err == nil && (a.Size != c.Size() || !slices.Contains(tiers, tierOf(a))) {
		err = fmt.Errorf("%s: %d bytes of %d, from %s", hopPath(c), a.Size, c.Size(), tierOf(a))
	}
	return a, err
}

// throughput pulls large blobs from who owns them, over TLS, and from another, which has them from there by TLS.
func (p *pool) throughput(ctx context.Context, o options, r *report) error {
	n, size := 25, int64(64<<20) // of seven the medians of one program were 0.39 to 0.61 within a quarter of an hour
	if o.short {
		n = 3
	}
	blobs, err := p.owned(ctx, owning, n+1, size, 3<<32)
	if err != nil {
		return err
	}
	if _, err := p.members[asked].Registry.Verify(ctx, hopPath(blobs[n]), blobs[n].Digest()); err != nil {
		return err // and what comes that way is right
	}
	stop, err := p.record(o.profile)
	if err != nil {
		return err
	}
	var direct, hop []float64
	for _, c := range blobs[:n] {
		a, err := p.measured(ctx, owning, c, "disk", "memory")
		if err != nil {
			return err
		}
		b, err := p.measured(ctx, asked, c, "peer")
		if err != nil {
			return err
		}
		direct, hop = append(direct, float64(size)/a.Took.Seconds()), append(hop, float64(size)/b.Took.Seconds())
	}
	r.add(figure{What: "throughput of a large blob through a peer / from its owner over TLS", Members: len(p.members),
		Value: median(hop) / median(direct), Digits: 2,
		Note: fmt.Sprintf("%.0f MB/s vs. %.0f", median(hop)/1e6, median(direct)/1e6)})
	return stop()
}

// record profiles the two members with perf into a directory, until it is called off.
func (p *pool) record(dir string) (stop func() error, err error) {
	if dir == "" {
		return func() error { return nil }, nil
	}
	var stops []func() error
	for _, i := range []int{asked, owning} {
		stop, err := rig.Profile(filepath.Join(dir, rig.MemberName(i)+".perf"), p.members[i].Cmd.Process.Pid)
		if err != nil {
			return nil, err
		}
		stops = append(stops, stop)
	}
	return func() error { return errors.Join(stops[0](), stops[1]()) }, nil
}

func median[T float64 | time.Duration](samples []T) T { return rig.Percentile(samples, 50) }
