// Package doctor finds out why a tidepool, or a pull through it, does not work. It changes nothing.
package doctor

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

// Finding is what was found out about one part.
type Finding struct {
	Part    string `json:"part"`              // disk, upstream docker.io
	Problem string `json:"problem,omitempty"` // "": it is well
	Remedy  string `json:"remedy,omitempty"`  // what to do
	Mild    bool   `json:"mild,omitempty"`    // pulls may work all the same
}

// well returns the Finding that a part has no problem.
func well(part string) Finding { return Finding{Part: part} }

// Examination is what to look at.
type Examination struct {
	Config config.Config
	Listed func(upstream string) bool // whether the configuration names an upstream, and not only the defaults
	Root   string                     // of the clients' files: /
	Image  string                     // a pull to follow; "": none

	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil: the network of this machine
	Now  func() time.Time                                                  // nil: the clock of this machine

	adminURL, clientURL string // of a server that Config does not describe

	endpointTimeout time.Duration // replaces patience for an upstream's first response in tests
}

// patience is how long one request may take.
const patience = 10 * time.Second

// Run looks at everything. The findings are in the order in which a pull needs the parts.
func (e Examination) Run(ctx context.Context) []Finding {
	if e.Now == nil {
		e.Now = time.Now
	}
	// The pull waits for the server's health checks, which would otherwise sometimes report its effects.
	checked := make(chan struct{})
	checkServer := func(ctx context.Context) []Finding {
		defer close(checked)
		return e.server(ctx)
	}
	pull := func(ctx context.Context) []Finding {
		<-checked
		return e.pull(ctx)
	}
	steps := []func(context.Context) []Finding{e.machine, checkServer, e.cluster, e.upstreams, e.clients, e.nodes, pull}
	found := make([][]Finding, len(steps))
	var all sync.WaitGroup
	for i, step := range steps {
		all.Go(func() { found[i] = step(ctx) })
	}
	all.Wait()
	return withoutRepeats(slices.Concat(found...))
}

// RunRemote examines a server on another host through its admin and client listeners. The server's own health checks stand in for those
// of its disk and its upstreams.
func (e Examination) RunRemote(ctx context.Context, adminURL, clientURL string) []Finding {
	if e.Now == nil {
		e.Now = time.Now
	}
	e.adminURL = adminURL
	e.clientURL = clientURL
	quick, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	health := e.health(quick)
	if ok, _ := e.tidepoolAt(quick, clientURL); !ok {
		listener := problem("server", "set access.url on the server to the address that clients use, and check the firewall",
			"its admin listener responds, but no tidepool does at %s", clientURL)
		return withoutRepeats(slices.Concat([]Finding{listener}, health, e.pull(ctx)))
	}
	return withoutRepeats(slices.Concat([]Finding{well("server"), e.clientAddress(quick)}, health, e.pull(ctx)))
}

// withoutRepeats removes what the running server says of a part that has a finding already.
func withoutRepeats(all []Finding) []Finding {
	var list []Finding
	for _, f := range all {
		i := slices.IndexFunc(list, func(o Finding) bool { return o.Part == f.Part })
		switch {
		case i < 0:
			list = append(list, f)
		case list[i].Problem == "" || list[i].Mild && f.Problem != "" && !f.Mild:
			list[i] = f
		}
	}
	return list
}

func problem(part, remedy, format string, args ...any) Finding {
	return Finding{Part: part, Problem: fmt.Sprintf(format, args...), Remedy: remedy}
}

// mild returns f as one with which pulls may work.
func mild(f Finding) Finding {
	f.Mild = true
	return f
}
