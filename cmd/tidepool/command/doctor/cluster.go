package doctor

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// joinsWithin is how long a member needs at most until it has called the others.
const joinsWithin = 10 * time.Second

// cluster looks for the other members if the running server has found none, or cannot be asked.
func (e Examination) cluster(ctx context.Context) []Finding {
	const part = "cluster"
	if !e.Config.Cluster.On() || len(e.Config.Cluster.Join) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	status, _ := e.status()
	if status.Cluster != nil && len(status.Cluster.Members) > 1 {
		return []Finding{well(part)}
	}
	var reached, failed []string
	for _, seed := range e.Config.Cluster.Join {
		at, why := e.reach(ctx, seed)
		reached = append(reached, at...)
		failed = append(failed, why...)
	}
	waited := status.Cluster != nil && status.Now.Sub(status.Started) > joinsWithin
	switch {
	case len(reached) > 0 && status.Cluster != nil && status.Cluster.Trouble != "":
		return []Finding{problem(part, "correct that, and restart the member whose setting was wrong", "%s", status.Cluster.Trouble)}
	case len(reached) > 0 && waited:
		return []Finding{problem(part, "give both the same secret (cluster.secret_file), and check that UDP gets through too; each member's log "+
			"shows what it rejects",
			"%s is reachable, but this member has not joined it", strings.Join(reached, ", "))}
	case len(reached) == 0 && len(failed) > 0:
		return []Finding{problem(part, "correct cluster.join (--join), start the members there, or allow TCP and UDP to that port",
			"no other member responds: %s", strings.Join(failed, "; "))}
	}
	return []Finding{well(part)}
}

// reach connects to the addresses that one under cluster.join leads to, but for this member's own.
func (e Examination) reach(ctx context.Context, seed string) (reached, failed []string) {
	own, err := netip.ParseAddrPort(string(e.Config.Cluster.Bind))
	host, port, splitErr := net.SplitHostPort(seed)
	if splitErr != nil {
		host, port = strings.Trim(seed, "[]"), fmt.Sprint(own.Port())
	}
	if err != nil {
		return nil, nil
	}
	addresses := []string{host}
	if net.ParseIP(host) == nil && e.Dial == nil {
		if addresses, err = net.DefaultResolver.LookupHost(ctx, host); err != nil {
			why, _ := explain(host, err, e.Now())
			return nil, []string{why}
		}
	}
	for _, address := range addresses {
		at := net.JoinHostPort(address, port)
		dial := e.Dial
		if dial == nil {
			dial = new(net.Dialer).DialContext
		}
		conn, err := dial(ctx, "tcp", at)
		if err != nil {
			why, _ := explain(at, err, e.Now())
			failed = append(failed, why)
			continue
		}
		_ = conn.Close()
		from, _ := netip.ParseAddrPort(conn.LocalAddr().String())
		to, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		if from.Addr() != to.Addr() || to.Port() != own.Port() {
			reached = append(reached, at)
		}
	}
	return reached, failed
}
