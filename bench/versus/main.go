// Command versus puts the same load on tidepool and on what people use in its place, each before the same registry
// on the same machine, and prints how they compare.
//
// Its invariant: no figure is printed for an answer whose length was not checked, and every contestant has proven by
// a whole pull, hashed at the client, that it serves the right bytes before anything is timed.
//
//	go run ./bench/versus                        # everything, in about half an hour
//	go run ./bench/versus -rows hot,cold -reps 9
//	go run ./bench/versus -write bench/RESULTS.md
//	go run ./bench/versus -against v1.0.0        # the checkout against a release, in about 15 minutes
//
// It compares with Debian's nginx-light, varnish and docker-registry, and with zot 2.1.23 or later, built with its sync extension. The
// report names those that are missing.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

// options are what the command line asks for.
type options struct {
	netns.Options
	reps      int
	rows      []string      // empty: all
	only      []string      // empty: all
	against   []string      // binaries or git revisions of tidepool
	releases  []target      // their contestants
	images    int           // one-offs that an aged cache has served
	duration  time.Duration // of one sample of hits
	size      int64         // of the large blobs, in bytes
	untouched bool          // leave the free memory alone before a cold blob
	output    string        // "table" or "json"
	write     string        // a file that gets the table; empty: none
	profile   string        // a directory for perf's records of tidepool; empty: none
	registry  string        // distribution's program
}

func main() {
	o, err := parse(os.Args[1:])
	b := netns.Bench{Name: "versus", Options: &o.Options, Build: o.wants(contestants[0].name)}
	if err != nil {
		b.Misused(err)
	}
	for _, name := range o.against {
		c, err := release(context.Background(), name)
		if err != nil {
			b.Misused(err)
		}
		o.releases = append(o.releases, c)
	}
	b.Main(func(ctx context.Context) error { return run(ctx, o) })
}

func parse(args []string) (options, error) {
	var o options
	var rows, only, against string
	var mib int64
	f := flag.NewFlagSet("versus", flag.ContinueOnError)
	f.IntVar(&o.reps, "reps", 5, "how often each contestant meets each load; medians are printed")
	f.StringVar(&rows, "rows", "", "loads to run, of "+strings.Join(loadKeys(), ",")+" (all)")
	f.StringVar(&only, "only", "", "contestants to run, of "+strings.Join(contestantNames(), ",")+" (all)")
	f.StringVar(&against, "against", "", "compare with these git revisions or binaries of tidepool, instead of other servers")
	f.IntVar(&o.images, "images", 5000, "how many one-off images age tidepool's cache before hits are measured")
	f.DurationVar(&o.duration, "duration", time.Second, "length of one sample of hits; a sample of idle cost takes 15 times as long")
	f.Int64Var(&mib, "size", 100, "size of the large blobs in MiB")
	f.BoolVar(&o.untouched, "untouched", false, "leave the free memory alone; else it is used before each cold blob")
	o.AddFlags(f)
	netns.AddOutput(f, &o.output)
	f.StringVar(&o.write, "write", "", "also write the table to this file")
	f.StringVar(&o.profile, "profile", "", "record tidepool with perf under each load into this directory")
	f.StringVar(&o.registry, "registry", "docker-registry", "distribution's program: Debian's, or that of version 3")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	o.rows, o.only, o.size = list(rows), list(only), mib<<20
	o.against = list(against)
	if against != "" && rows == "" {
		o.rows = releaseRows
	}
	if against != "" && only == "" {
		o.only = []string{contestants[0].name}
	}
	return o, o.check(f.Args())
}

func (o options) check(rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("unexpected argument %q", rest[0])
	case o.reps < 1 || o.size < 1<<20:
		return fmt.Errorf("-reps and -size must be at least 1")
	case o.duration <= 0:
		return errors.New("-duration must be positive, as in 2s")
	case slices.Contains(o.against, contestants[0].name):
		return errors.New("-against: the name tidepool is reserved for the checkout; write ./tidepool for a file")
	}
	if bad := unknown(o.rows, loadKeys()); bad != "" {
		return fmt.Errorf("-rows knows %s, not %q", strings.Join(loadKeys(), ", "), bad)
	}
	if bad := unknown(o.only, contestantNames()); bad != "" {
		return fmt.Errorf("-only knows %s, not %q", strings.Join(contestantNames(), ", "), bad)
	}
	return nil
}

// wants reports whether a contestant was asked for.
func (o options) wants(name string) bool { return len(o.only) == 0 || slices.Contains(o.only, name) }

// list splits at commas; an empty string has no parts.
func list(s string) []string {
	return strings.FieldsFunc(s, func(r rune) bool { return r == ',' })
}

// unknown is the first of asked that is not in known.
func unknown(asked, known []string) string {
	for _, a := range asked {
		if !slices.Contains(known, a) {
			return a
		}
	}
	return ""
}

func run(ctx context.Context, o options) error {
	b, err := newBench(o)
	if err != nil {
		return err
	}
	defer b.close()
	b.enter(ctx)
	if len(b.servers) == 0 {
		return fmt.Errorf("nothing could be started: %v", b.leftOut)
	}
	results, err := b.runAll(ctx)
	if err != nil {
		return err
	}
	r := report{Schema: 1, Machine: describe(ctx, o), Reps: o.reps, MiB: o.size >> 20, Results: results,
		LeftOut: b.leftOut, Noisy: b.noisy}
	for _, s := range b.servers {
		r.Contestants = append(r.Contestants, s.name)
	}
	err = errors.Join(r.deliver(o), r.failure(contestants[0].name))
	for _, name := range o.against {
		err = errors.Join(err, r.failure(name))
	}
	return err
}
