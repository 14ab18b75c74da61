package buckets

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/containerd/callscreen"

	"github.com/tidepool-oci/tidepool/proxy/access"
)

// lookupFunc is net.Resolver's LookupNetIP.
type lookupFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// lookupTimeout limits the wait for DNS before a large layer.
const lookupTimeout = time.Second

// containerdFollows reports whether containerd's destination policy lets the sender of a request follow a redirect. The policy forbids going
// from HTTPS to HTTP, and to any address that is neither public nor in the class of the registry's own, such as private or loopback
// (https://github.com/containerd/containerd/blob/main/docs/destination-policy.md).
// It is applied to all clients, because hosts.toml can set any User-Agent.
func containerdFollows(ctx context.Context, lookup lookupFunc, req *http.Request, location string) bool {
	u, err := url.Parse(location)
	if err != nil || u.Scheme != "https" && mayUseTLS(req) {
		return false
	}
	own := (&url.URL{Host: req.Host}).Hostname()
	if strings.EqualFold(u.Hostname(), own) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	store := classesOf(ctx, lookup, u.Hostname())
	if len(store) == 0 { // only clients can resolve it, which suggests a private name
		store = []callscreen.Class{callscreen.ClassPrivate}
	}
	store = slices.DeleteFunc(store, func(c callscreen.Class) bool { return c == callscreen.ClassPublic })
	if len(store) == 0 {
		return true
	}
	server := serverClasses(ctx, lookup, req, own)
	return len(server) > 0 && len(slices.Compact(slices.Concat(store, server))) == 1
}

// mayUseTLS reports whether the client has used HTTPS, or has come through a proxy that does not say.
func mayUseTLS(req *http.Request) bool {
	scheme, _, _ := strings.Cut(req.Header.Get("X-Forwarded-Proto"), ",")
	return req.TLS != nil || (scheme != "" || access.IsNamedByProxy(req)) && !strings.EqualFold(strings.TrimSpace(scheme), "http")
}

// serverClasses returns the classes of the addresses at which a client may have reached this server; none if that is unknown.
func serverClasses(ctx context.Context, lookup lookupFunc, req *http.Request, host string) []callscreen.Class {
	local, _ := req.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	if local == nil || access.IsNamedByProxy(req) {
		return classesOf(ctx, lookup, host)
	}
	// Behind NAT or a load balancer the client has dialed another address than the connection's, and the host says which.
	class := callscreen.Classify(local.AddrPort().Addr())
	if class != callscreen.ClassLoopback {
		if named := classesOf(ctx, lookup, host); len(named) > 0 {
			return named
		}
	}
	return []callscreen.Class{class}
}

// classesOf returns the classes of a host's addresses; none if it cannot be resolved.
func classesOf(ctx context.Context, lookup lookupFunc, host string) (classes []callscreen.Class) {
	addresses, _ := lookup(ctx, "ip", host) // an IP address resolves to itself
	for _, address := range addresses {
		classes = append(classes, callscreen.Classify(address))
	}
	return classes
}
