package upstream

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// origin is the scheme, host and port of a URL, with the port written out. Two URLs lead to the same server only if
// their origins are equal. The host is in lower case and otherwise as written, so another spelling of an address is
// another origin.
type origin struct{ scheme, host, port string }

func originOf(u *url.URL) origin {
	o := origin{strings.ToLower(u.Scheme), strings.ToLower(u.Hostname()), u.Port()}
	if o.port == "" {
		o.port = map[string]string{"http": "80", "https": "443"}[o.scheme]
	}
	return o
}

// hostport returns the origin as a dialer needs it.
func (o origin) hostport() string { return net.JoinHostPort(o.host, o.port) }

// key returns the origin as the configuration names it: without a scheme for https.
func (o origin) key() string {
	if o.scheme == "https" {
		return o.String()
	}
	return o.scheme + "://" + o.String()
}

// String returns the host as people write it.
func (o origin) String() string {
	if (o.scheme == "https" && o.port == "443") || (o.scheme == "http" && o.port == "80") {
		if strings.Contains(o.host, ":") {
			return "[" + o.host + "]"
		}
		return o.host
	}
	return o.hostport()
}

// webURL parses an absolute http or https URL that has a host, and no login or fragment.
func webURL(s string) (*url.URL, error) {
	u, err := url.Parse(s)
	switch {
	case err != nil:
		return nil, errors.New("not a URL") // url.Parse's own words repeat the text, secrets included
	case u.Scheme != "https" && u.Scheme != "http":
		return nil, errors.New("write a URL that begins with https:// or http://")
	case u.Hostname() == "":
		return nil, errors.New("the URL has no host")
	case u.User != nil:
		return nil, errors.New("a URL must not contain credentials")
	}
	return u, nil
}

// hosts is a set of servers.
type hosts struct {
	names []string // "host", "host:port", "*.domain" or "*.domain:port", in lower case
	nets  []netip.Prefix
}

var errHost = errors.New(`expected "host", "host:port", "*.domain" or a network such as "10.1.0.0/16"`)

// add adds an entry of the configuration to the set.
func (h *hosts) add(s string) error {
	if p, err := netip.ParsePrefix(s); err == nil {
		h.nets = append(h.nets, p.Masked())
		return nil
	}
	if a, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		h.names = append(h.names, a.String())
		return nil
	}
	u, err := url.Parse("//" + strings.TrimPrefix(s, "*."))
	if err != nil || u.Hostname() == "" || "//"+u.Host != u.String() || strings.ContainsAny(u.Hostname(), `*?[]\`) {
		return errHost
	}
	h.names = append(h.names, strings.ToLower(s))
	return nil
}

func (h *hosts) addServer(o origin) { h.names = append(h.names, o.hostport()) }

// has reports whether the server at host and port is in the set, by its name or, if host is an address, by a network.
func (h *hosts) has(host, port string) bool {
	host = strings.ToLower(host)
	for _, n := range h.names {
		for _, have := range []string{host, net.JoinHostPort(host, port)} {
			domain, wild := strings.CutPrefix(n, "*")
			if n == have || wild && strings.HasSuffix(have, domain) {
				return true
			}
		}
	}
	a, err := netip.ParseAddr(host)
	return err == nil && h.hasAddr(a)
}

// hasAddr reports whether a is in one of the set's networks.
func (h *hosts) hasAddr(a netip.Addr) bool {
	a = a.Unmap().WithZone("")
	return slices.ContainsFunc(h.nets, func(p netip.Prefix) bool { return p.Contains(a) })
}

// Registries redirect to the storage of their blobs, and private ones to storage in their own network. A blob may come
// from there if it is requested by its digest and without a login, because only that very blob is accepted.

// nearness is the kind of network of an address. A nearer one is trusted with less.
type nearness uint32

const (
	far      nearness = iota // public, or an address that no registry redirects to for a good reason
	sameSite                 // private
	sameHost                 // loopback
)

// metadata are addresses in private networks at which clouds give a machine its secrets.
var metadata = []netip.Addr{netip.MustParseAddr("fd00:ec2::254"), netip.MustParseAddr("fd20:ce::254")}

func nearnessOf(a netip.Addr) nearness {
	a = a.Unmap().WithZone("")
	if slices.Contains(metadata, a) {
		return far
	}
	switch {
	case a.IsLoopback():
		return sameHost
	case a.IsPrivate():
		return sameSite
	}
	return far
}

// byDigestKey marks the context of a request without a login to a server that the endpoint names: for a blob, whose digest is
// verified, or for an anonymous token.
type byDigestKey struct{}

func isByDigest(ctx context.Context) bool { return ctx.Value(byDigestKey{}) != nil }

// inner are suffixes of names in private networks (RFC 6762 appendix G, RFC 8375, ICANN's list of collisions).
var inner = []string{".internal", ".local", ".localhost", ".localdomain", ".home.arpa", ".intranet", ".private", ".corp", ".home", ".lan"}

// outside reports whether a proxy may be asked for a host: not if it has a private name or address, because the proxy
// resolves names itself.
func outside(host string) bool {
	if a, err := netip.ParseAddr(host); err == nil {
		return !private(a)
	}
	host = strings.TrimSuffix(host, ".")
	return strings.Contains(host, ".") && !slices.ContainsFunc(inner, func(end string) bool { return strings.HasSuffix(host, end) })
}
