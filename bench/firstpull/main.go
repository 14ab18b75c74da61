//go:build linux

// Command firstpull measures how long real clients take to pull an ordinary image that no cache has yet, from a distant registry.
//
//	go run ./bench/firstpull                                  # containerd and an image like nginx:alpine, in about two minutes
//	go run ./bench/firstpull -clients docker,podman -images alpine,python -round-trip 30ms
//	go run ./bench/firstpull -through direct,tidepool+account,tidepool+cluster,old -old ./tidepool-1.8.0
//
// The registry stands in for Docker Hub, with a token server and a CDN. Its packets are delayed, so that handshakes and slow start are the
// kernel's own. The benchmark needs Linux, root, ip, unshare and nsenter, and the clients and servers that are selected: Debian's containerd,
// docker.io, podman, nginx-light and docker-registry, and zot. It runs in a network and a mount namespace of its own.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
)

type options struct {
	netns.Options
	clients, images, states, through []string

	reps          int
	roundTrip     time.Duration
	cdnRoundTrip  time.Duration
	megabits      int64  // per second, of the link
	connectionMBs int64  // per second and connection; 0: no limit
	congestion    string // of the registry's servers
	isHTTP1       bool   // they lack HTTP/2
	old           string // a binary of tidepool
	distribution  string // its program
	isTraced      bool
}

func main() {
	o, err := parse(os.Args[1:])
	b := netns.Bench{Name: "firstpull", Options: &o.Options, Build: true}
	if err != nil {
		b.Misused(err)
	}
	b.Main(func(ctx context.Context) error {
		if !o.Inside || os.Geteuid() != 0 {
			return errors.New("it needs root, to make a network of its own")
		}
		return run(ctx, o, os.Stdout)
	})
}

func parse(args []string) (o options, _ error) {
	f := flag.NewFlagSet("firstpull", flag.ExitOnError)
	list := func(to *[]string, name, value, usage string, isKnown func(string) bool) {
		*to = strings.Split(value, ",")
		f.Func(name, fmt.Sprintf("%s (default %s)", usage, value), func(text string) error {
			*to = strings.Split(text, ",")
			if i := slices.IndexFunc(*to, func(word string) bool { return !isKnown(word) }); i >= 0 {
				return fmt.Errorf("%q is unknown: select %s", (*to)[i], usage)
			}
			return nil
		})
	}
	choice := func(to *[]string, name, value string, known []string) {
		list(to, name, value, "any of "+strings.Join(known, ", "), func(word string) bool { return slices.Contains(known, word) })
	}
	choice(&o.clients, "clients", "containerd", slices.Sorted(maps.Keys(clients)))
	choice(&o.images, "images", "nginx", slices.Sorted(maps.Keys(shapes)))
	choice(&o.states, "states", "idle,busy", states)
	list(&o.through, "through", "direct,nginx,distribution,tidepool",
		"any of direct, nginx, distribution, zot, tidepool and old; the last two take any of +"+strings.Join(variants, ", +"), isContestant)
	f.IntVar(&o.reps, "reps", 3, "pulls for each row")
	f.DurationVar(&o.roundTrip, "round-trip", 100*time.Millisecond, "distance of the registry and its token server")
	f.DurationVar(&o.cdnRoundTrip, "cdn-round-trip", 0, "distance of the CDN (default: that of the registry)")
	f.Int64Var(&o.megabits, "link", 400, "rate of the link in Mbit/s")
	f.Int64Var(&o.connectionMBs, "per-connection", 0, "MB/s that the CDN sends on one connection (default: no limit)")
	f.StringVar(&o.congestion, "tcp", "bbr", "congestion control of the registry's servers")
	f.BoolVar(&o.isHTTP1, "http1", false, "the registry's servers do not offer HTTP/2")
	f.StringVar(&o.old, "old", "", "another binary of tidepool, for the contestant old")
	f.StringVar(&o.distribution, "registry", "docker-registry", "distribution's program: Debian's, or that of version 3")
	f.BoolVar(&o.isTraced, "trace", false, "print each request that reaches the registry, with its round trip")
	o.AddFlags(f)
	_ = f.Parse(args) // it exits after an error
	switch {
	case f.NArg() > 0:
		return o, fmt.Errorf("unexpected argument %q", f.Arg(0))
	case o.reps < 1 || o.megabits < 1 || o.roundTrip <= 0:
		return o, errors.New("-reps, -link and -round-trip must be positive")
	case o.old == "" && slices.ContainsFunc(o.through, func(name string) bool { return strings.HasPrefix(name, "old") }):
		return o, errors.New("the contestant old needs -old FILE")
	}
	return o, nil
}
