// Package rollout has all members of a cluster pull the same new blob or image, as when a new version starts on all nodes. Each member runs
// in its own network namespace, behind a link with a limited rate. All times are relative to a lone direct pull over one such link.
//
//	go run ./bench/cluster rollout -nodes 40 -size 20MiB -rate 20Mbit
//	go run ./bench/cluster rollout -image -rate 10Mbit -queue 20ms  # a whole image, on links that drop packets early
//	go run ./bench/cluster rollout -nodes 40 -kill 4                # these members crash halfway
//	go run ./bench/cluster rollout -nodes 12 -old ./tidepool-old    # every second member runs this binary
//
// It needs root, iproute2, unshare and nsenter.
package rollout

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

type options struct {
	netns.Options
	nodes      int
	zones      int
	size       int64 // bytes
	rate       int64 // bits per second
	queue      time.Duration
	congestion string
	image      bool
	spread     float64
	runs       int
	kill       int
	killOwner  bool
	slow       bool
	old        string
}

// Main runs the benchmark.
func Main(args []string) {
	o, err := parse(args)
	b := netns.Bench{Name: "rollout", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

func parse(args []string) (o options, err error) {
	f := flag.NewFlagSet("rollout", flag.ExitOnError)
	f.IntVar(&o.nodes, "nodes", 12, "members of the cluster")
	f.IntVar(&o.zones, "zones", 1, "zones among which the members are divided; all links stay the same")
	size := f.String("size", "20MiB", "size of the blob or the image")
	f.BoolVar(&o.image, "image", false, "pull an image with seven layers of mixed sizes, three at a time, instead of one blob")
	f.Float64Var(&o.spread, "spread", 0, "spread the starts over this fraction of a direct pull")
	f.DurationVar(&o.queue, "queue", 0, "length of the links' queues (default: 256 KiB at the switch, and 1,000 packets at each host)")
	f.StringVar(&o.congestion, "congestion", "cubic", "TCP congestion control")
	rate := f.String("rate", "20Mbit", "rate of each member's link, in each direction")
	f.IntVar(&o.runs, "runs", 5, "number of blobs or images, pulled one after the other; the first one's figures and the medians are printed")
	f.IntVar(&o.kill, "kill", 0, "members that crash halfway through a run")
	f.BoolVar(&o.killOwner, "kill-owner", false, "the member that owns the largest blob crashes halfway through a run")
	f.BoolVar(&o.slow, "slow", false, "one member has a tenth of the rate")
	f.StringVar(&o.old, "old", "", "another tidepool binary, for every second member")
	o.AddFlags(f)
	_ = f.Parse(args) // it exits on an error
	bytes, sizeErr := humanize.ParseBytes(*size)
	bits, rateErr := humanize.ParseBytes(strings.TrimSuffix(*rate, "bit")) // only the SI prefix matters
	o.size = int64(bytes)
	o.rate = int64(bits)
	switch {
	case sizeErr != nil || rateErr != nil:
		return o, errors.Join(sizeErr, rateErr)
	case o.nodes < 2 || o.nodes > 250 || o.kill >= o.nodes:
		return o, errors.New("-nodes must be 2 to 250, and more than -kill")
	case min(o.size, o.rate, int64(o.runs), int64(o.zones)) < 1:
		return o, errors.New("-size, -rate, -runs and -zones must be above 0")
	case o.spread < 0 || o.queue < 0:
		return o, errors.New("-spread and -queue must not be negative")
	case f.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	return o, nil
}

// result describes one run. Times are relative to a lone direct pull, and bytes to the size of the content.
type result struct {
	median, last float64 // how long these members' pulls took
	end          float64 // from the last start until all have it
	busiest      float64 // the most that one member sent
	registry     float64 // what the registry sent
	unanswered   float64 // requests after which a member was skipped
	failed       int
}

func run(ctx context.Context, o options) error {
	if !o.Inside {
		return errors.New("it changes the network, so it needs a namespace of its own")
	}
	f := &fleet{options: o}
	defer f.stop()
	if err := f.start(ctx); err != nil {
		return err
	}
	if err := f.timeDirectPull(ctx); err != nil {
		return err
	}
	var results []result
	for i := range o.runs {
		r, err := f.rollout(ctx, uint64(i+1))
		if err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "run %d of %d: median %.2f, last %.2f, end %.2f, busiest sends %.2f, registry %.2f, members skipped %.0f, failed %d\n",
			i+1, o.runs, r.median, r.last, r.end, r.busiest, r.registry, r.unanswered, r.failed)
		results = append(results, r)
	}
	fmt.Printf("%d members, %s at %s/s in each direction with %s; a lone direct pull takes %v; medians of %d runs\n\n",
		o.nodes, humanize.IBytes(uint64(o.size)), humanize.SI(float64(o.rate), "bit"), o.congestion, f.direct.Round(time.Millisecond), o.runs)
	table := rig.NewTable(os.Stdout, "", "half of the members have it after", "the last one", "end after the last start",
		"busiest member sends", "registry sends", "registry, worst run", "failed pulls")
	addRow(table, "tidepool", results)
	addRow(table, "tidepool, the first run after the start", results[:1]) // the median would hide a slow start
	return nil
}

// addRow prints the median of each figure, the most that the registry has sent, and the total of failed pulls.
func addRow(table rig.Table, name string, results []result) {
	var columns [5][]float64
	failed := 0
	for _, r := range results {
		for i, value := range []float64{r.median, r.last, r.end, r.busiest, r.registry} {
			columns[i] = append(columns[i], value)
		}
		failed += r.failed
	}
	cells := []string{name}
	for _, column := range columns {
		cells = append(cells, fmt.Sprintf("%.2f", rig.Percentile(column, 50)))
	}
	table.Row(append(cells, fmt.Sprintf("%.2f", slices.Max(columns[4])), fmt.Sprint(failed))...)
}
