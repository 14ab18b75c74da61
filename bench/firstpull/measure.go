//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// The states of a cache before a pull.
const (
	idle  = "idle"  // the hub has closed all connections
	busy  = "busy"  // it has just pulled an image of the same shape from another repository
	moved = "moved" // it is idle, and has the previous version of the image, whose tag and token have expired
)

var states = []string{idle, busy, moved}

// result describes one pull.
type result struct {
	took              time.Duration
	untilLayer, total int // sequential round trips: until the largest layer begins, and until the client has finished
	bytes             int64
	requests, pulls   int
}

type bench struct {
	options
	hub         *hub
	contestants []contestant
	client      client
}

func run(ctx context.Context, o options, out io.Writer) error {
	b := &bench{options: o}
	var err error
	if b.hub, err = startHub(o); err != nil {
		return err
	}
	defer b.hub.close()
	h, err := newHost(ctx, o.Dir, b.hub.ca.PEM())
	if err != nil {
		return err
	}
	defer h.close()
	for _, name := range o.through {
		c, err := startContestant(ctx, o, h, name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		defer c.stop()
		b.contestants = append(b.contestants, c)
	}
	fmt.Fprintf(out, "%s, %s, commit %s. Round trip %v, %d Mbit/s, %s. Times are the best of %d, round trips their range, and the rest medians.\n\n",
		netns.CPU(), netns.Kernel(), netns.Commit(ctx), o.roundTrip, o.megabits, o.congestion, o.reps)
	table := rig.NewTable(out, "Client", "Image", "State", "Through", "Seconds", "Speed / direct", "Round trips until the largest layer",
		"Round trips in all", "MB", "Bytes / direct", "Requests", "Counted pulls")
	for i, name := range o.clients {
		if b.client, err = clients[name](ctx, h); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if i == 0 {
			if err := b.introduce(ctx); err != nil {
				return err
			}
		}
		for _, shape := range o.images {
			results, err := b.measureAll(ctx, shapes[shape])
			if err != nil {
				return fmt.Errorf("%s, %s: %w", name, shape, err)
			}
			b.report(table, name, shape, results)
		}
	}
	return nil
}

// introduce shows each cache, and each member of a cluster, where the hub's token server and CDN are.
func (b *bench) introduce(ctx context.Context) error {
	for _, c := range b.contestants {
		if c.name == direct {
			continue
		}
		layers := 1
		if strings.Contains(c.name, "+cluster") {
			layers = 20
		}
		img := b.hub.publish("", slices.Repeat([]int64{1}, layers))
		if err := b.client.pull(ctx, c.nameOf(img)); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

func (c contestant) nameOf(img image) string { return c.prefix + img.repo + ":" + img.tag }

type row struct{ state, contestant string }

// measureAll lets the contestants take turns, so that a change in the host's load affects all alike.
func (b *bench) measureAll(ctx context.Context, shape []int64) (map[row][]result, error) {
	results := map[row][]result{}
	pull := func(c contestant, state, repo string) (image, error) {
		img := b.hub.publish(repo, shape)
		r, err := b.measure(ctx, c, state, img)
		if err != nil {
			return img, fmt.Errorf("%s, %s: %w", c.name, state, err)
		}
		results[row{state, c.name}] = append(results[row{state, c.name}], r)
		b.hub.withdraw(img)
		return img, b.client.remove(ctx, c.nameOf(img))
	}
	for range b.reps {
		repos := map[string]string{}
		for _, c := range b.contestants {
			img, err := pull(c, idle, "")
			if err == nil && slices.Contains(b.states, busy) && c.name != direct {
				_, err = pull(c, busy, "")
			}
			if err != nil {
				return nil, err
			}
			repos[c.name] = img.repo
		}
		if !slices.Contains(b.states, moved) {
			continue
		}
		if err := system.Sleep(ctx, max(tagTTL, tokenLife)); err != nil {
			return nil, err
		}
		for _, c := range b.contestants {
			if c.name == direct {
				continue
			}
			if _, err := pull(c, moved, repos[c.name]); err != nil {
				return nil, err
			}
		}
	}
	return results, nil
}

func (b *bench) measure(ctx context.Context, c contestant, state string, img image) (r result, _ error) {
	quiet := 2*max(b.roundTrip, b.cdnRoundTrip) + 100*time.Millisecond
	if state != busy {
		b.hub.hangUp()
	}
	if err := b.hub.link.awaitQuiet(ctx, quiet); err != nil {
		return r, err
	}
	b.hub.reset()
	began := time.Now()
	if err := b.client.pull(ctx, c.nameOf(img)); err != nil {
		return r, err
	}
	r.took = time.Since(began)
	r.total, _ = b.hub.link.counts()
	if err := b.hub.link.awaitQuiet(ctx, quiet); err != nil { // what follows the pull counts too
		return r, err
	}
	_, r.bytes = b.hub.link.counts()
	r.untilLayer, r.requests, r.pulls = b.hub.beginningOf(img.largestLayer()), len(b.hub.arrived()), b.hub.countedPulls(img)
	if b.isTraced {
		fmt.Fprintf(os.Stderr, "%s, %s: %v\n", c.name, state, r.took.Round(time.Millisecond))
		for _, a := range b.hub.arrived() {
			fmt.Fprintf(os.Stderr, "%4d %5d ms  %-17s %s %-4s %.45s %s\n", a.roundTrip, a.at.Sub(began).Milliseconds(), a.RemoteAddr, a.Proto,
				a.Method, a.URL.Path, a.Header.Get("Range"))
		}
	}
	if r.untilLayer == 0 {
		return r, fmt.Errorf("the pull has succeeded without the layer %s", img.largestLayer())
	}
	return r, nil
}

func (b *bench) report(table rig.Table, client, shape string, results map[row][]result) {
	seconds := func(r result) float64 { return r.took.Seconds() }
	bytes := func(r result) float64 { return float64(r.bytes) }
	baseline := results[row{idle, direct}] // a direct pull has no state
	for _, state := range b.states {
		for _, c := range b.contestants {
			all := results[row{state, c.name}]
			if len(all) == 0 && state == b.states[0] {
				all = baseline
			}
			if len(all) == 0 {
				continue
			}
			best, traffic := slices.Min(valuesOf(all, seconds)), netns.Median(valuesOf(all, bytes))
			speed, share := "", ""
			if len(baseline) > 0 {
				speed = fmt.Sprintf("%.2f", slices.Min(valuesOf(baseline, seconds))/best)
				share = fmt.Sprintf("%.3f", traffic/netns.Median(valuesOf(baseline, bytes)))
			}
			table.Rowf("%s | %s | %s | %s | %.2f | %s | %s | %s | %.1f | %s | %g | %g", client, shape, state, c.name, best, speed,
				rangeOf(valuesOf(all, func(r result) int { return r.untilLayer })), rangeOf(valuesOf(all, func(r result) int { return r.total })),
				traffic/1e6, share, netns.Median(valuesOf(all, func(r result) float64 { return float64(r.requests) })),
				netns.Median(valuesOf(all, func(r result) float64 { return float64(r.pulls) })))
		}
	}
}

func valuesOf[T cmp.Ordered](results []result, value func(result) T) (all []T) {
	for _, r := range results {
		all = append(all, value(r))
	}
	return all
}

func rangeOf(values []int) string {
	if low, high := slices.Min(values), slices.Max(values); low < high {
		return fmt.Sprintf("%d to %d", low, high)
	}
	return fmt.Sprint(values[0])
}
