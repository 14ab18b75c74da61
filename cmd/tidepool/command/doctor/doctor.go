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
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// Finding is what was found out about one part.
type Finding struct {
	Part    string `json:"part"`              // disk, upstream docker.io
	Problem string `json:"problem,omitempty"` // "": it is well
	Remedy  string `json:"remedy,omitempty"`  // what to do
	Mild    bool   `json:"mild,omitempty"`    // pulls may work all the same

	kind health.Kind // of a problem that the server has reported
}

// well returns the Finding that a part has no problem.
func well(part string) Finding { return Finding{Part: part} }

// Examination is what to look at.
type Examination struct {
	Config config.Config
	Listed func(upstream string) bool // whether the configuration names an upstream, and not only the defaults
	Root   string                     // of the clients' files: /
	Image  string                     // a pull to follow; "": none
	Token  string                     // for the admin listener, if access rules protect it

	Dial func(ctx context.Context, network, addr string) (net.Conn, error) // nil: the network of this machine
	Now  func() time.Time                                                  // nil: the clock of this machine

	adminURL, clientURL string                        // of a server that Config does not describe
	status              func() (health.Status, error) // asks the running server once

	endpointTimeout time.Duration // replaces patience for an upstream's first response in tests
}

// patience is how long one request may take.
const patience = 10 * time.Second

// Run looks at everything. The running server's problems come first, and the other findings in the order in which a pull needs the parts.
func (e Examination) Run(ctx context.Context) []Finding {
	if e.Now == nil {
		e.Now = time.Now
	}
	e.status = sync.OnceValues(func() (health.Status, error) { return e.readStatus(ctx) })
	var reported []Finding
	// The pull waits for the server's health checks, which would otherwise sometimes report its effects.
	checked := make(chan struct{})
	checkServer := func(ctx context.Context) (found []Finding) {
		defer close(checked)
		found, reported = e.server(ctx)
		return found
	}
	pull := func(ctx context.Context) []Finding {
		<-checked
		return e.pull(ctx)
	}
	steps := []func(context.Context) []Finding{e.machine, checkServer, e.cluster, e.upstreams, e.clients, pull}
	found := make([][]Finding, len(steps))
	var all sync.WaitGroup
	for i, step := range steps {
		all.Go(func() { found[i] = step(ctx) })
	}
	all.Wait()
	return withoutRepeats(reported, slices.Concat(found...))
}

// RunRemote examines a server on another host through its admin and client listeners. The server's own problems stand in for the checks
// of its disk and its upstreams. If clientURL is empty, they are the only findings.
func (e Examination) RunRemote(ctx context.Context, adminURL, clientURL string) []Finding {
	if e.Now == nil {
		e.Now = time.Now
	}
	e.adminURL = adminURL
	e.clientURL = clientURL
	e.status = sync.OnceValues(func() (health.Status, error) { return e.readStatus(ctx) })
	reported := e.problems(ctx)
	if clientURL == "" {
		return reported
	}
	quick, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if ok, _ := e.tidepoolAt(quick, clientURL); !ok {
		listener := problem("server", "set access.url on the server to the address that clients use, and check the firewall",
			"its admin listener responds, but no tidepool does at %s", clientURL)
		return withoutRepeats(reported, slices.Concat([]Finding{listener}, e.pull(ctx)))
	}
	return withoutRepeats(reported, slices.Concat([]Finding{well("server"), e.clientAddress(quick)}, e.pull(ctx)))
}

// withoutRepeats returns all that the server has reported, and then the worst of doctor's own findings for each part, if it adds anything.
func withoutRepeats(reported, own []Finding) []Finding {
	for i, r := range reported {
		if r.kind == health.UpstreamDown && slices.Contains(own, well(r.Part)) { // the server finds out only when a pull needs it
			reported[i].Mild = false
			reported[i].Problem += "; it responds to this command, but the server has not succeeded since"
			reported[i].Remedy = "pull an image, so that the server tries again. If that fails, its CAs, proxy settings or permissions differ from " +
				"this command's: restart it if you have installed a CA since it started"
		}
	}
	var list []Finding
	for _, f := range own {
		isRepeat := slices.ContainsFunc(reported, func(r Finding) bool {
			saysTheSame := f.Remedy == r.Remedy && f.Mild == r.Mild
			return r.Part == f.Part && (f.Problem == "" || saysTheSame)
		})
		i := slices.IndexFunc(list, func(o Finding) bool { return o.Part == f.Part })
		switch {
		case isRepeat:
		case i < 0:
			list = append(list, f)
		case list[i].Problem == "" || list[i].Mild && f.Problem != "" && !f.Mild:
			list[i] = f
		}
	}
	return mergeOutages(reported, list)
}

// mergeOutages leaves one finding for an upstream that both the server and doctor cannot reach. Doctor's remedy fits the cause.
func mergeOutages(reported, own []Finding) []Finding {
	for r, f := range reported {
		i := slices.IndexFunc(own, func(o Finding) bool { return o.Part == f.Part })
		switch {
		case i < 0:
			continue
		case f.kind == health.UpstreamDown:
			own[i].Problem += "; the server reports: " + f.Problem
		case f.kind != health.UpstreamUntested:
			continue
		}
		reported[r] = own[i]
		own = slices.Delete(own, i, i+1)
	}
	return append(reported, own...)
}

func problem(part, remedy, format string, args ...any) Finding {
	return Finding{Part: part, Problem: fmt.Sprintf(format, args...), Remedy: remedy}
}

// mild returns f as one with which pulls may work.
func mild(f Finding) Finding {
	f.Mild = true
	return f
}
