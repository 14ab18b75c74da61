// Command cluster runs one, three, five and ten members as processes on one host, and prints what clustering saves and costs. All content
// is verified against its digest, and the registry itself counts what it sends.
//
//	go run ./bench/cluster              # under three minutes
//	go run ./bench/cluster -short       # fewer members and pulls
//	go run ./bench/cluster -write FILE  # also write the table to a file
//
// Three subcommands have flags of their own, which -h lists:
//
//	go run ./bench/cluster rollout   # all members pull one new blob over slow links
//	go run ./bench/cluster overload  # sixty members start and pull on half a CPU
//	go run ./bench/cluster ring      # the hash ring and gossip, with up to thousands of members
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/bench/cluster/internal/overload"
	"github.com/tidepool-oci/tidepool/bench/cluster/internal/ring"
	"github.com/tidepool-oci/tidepool/bench/cluster/internal/rollout"
	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/bench/netns"
)

// options are what the command line asks for.
type options struct {
	netns.Options
	rows    []string // empty: all
	short   bool
	zones   int    // 0: zoneCount
	disk    int64  // of each member; 0: ample
	output  string // "table" or "json"
	write   string // a file that gets the table; empty: none
	profile string // a directory for perf's records of the two members of a hop; empty: none
}

func main() {
	rig.Subcommands{"": compareSizes, "rollout": rollout.Main, "overload": overload.Main, "ring": ring.Main}.Main()
}

// compareSizes is the benchmark that runs without a subcommand.
func compareSizes(args []string) {
	o, err := parse(args)
	b := netns.Bench{Name: "cluster", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

func parse(args []string) (options, error) {
	var o options
	var rows string
	f := flag.NewFlagSet("cluster", flag.ContinueOnError)
	f.StringVar(&rows, "rows", "", "what to measure, of "+strings.Join(keys(), ",")+" (all)")
	f.BoolVar(&o.short, "short", false, "fewer members and pulls")
	o.AddFlags(f)
	netns.AddOutput(f, &o.output)
	f.StringVar(&o.write, "write", "", "also write the table to this file")
	f.StringVar(&o.profile, "profile", "", "record with perf what serves a hop into this directory")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.rows = strings.FieldsFunc(rows, func(r rune) bool { return r == ',' })
	for _, r := range o.rows {
		if !slices.Contains(keys(), r) {
			return o, fmt.Errorf("-rows knows %s, not %q", strings.Join(keys(), ", "), r)
		}
	}
	if f.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	return o, nil
}

// subject is something to measure.
type subject struct {
	key string
	run func(ctx context.Context, o options, r *report) error
}

// subjects are in the order of the table.
var subjects = []subject{
	{"pulls", pulls}, {"hop", hop}, {"repeats", repeats}, {"copies", copyCosts}, {"load", load},
}

func keys() (all []string) {
	for _, s := range subjects {
		all = append(all, s.key)
	}
	return all
}

func run(ctx context.Context, o options) error {
	r := &report{Schema: 1, CPU: netns.CPU(), Kernel: netns.Kernel(), Commit: netns.Commit(ctx), Short: o.short}
	for _, s := range subjects {
		if len(o.rows) > 0 && !slices.Contains(o.rows, s.key) {
			continue
		}
		fmt.Fprintln(os.Stderr, s.key)
		if err := s.run(ctx, o, r); err != nil {
			return errors.Join(fmt.Errorf("%s: %w", s.key, err), ctx.Err())
		}
	}
	return r.deliver(o)
}
