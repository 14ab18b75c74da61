package main

import (
	"crypto/tls"
	"net"
	"net/http"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
)

var (
	// All contestants get the same key exchange: nginx lacks Go's post-quantum one.
	trustAll = &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{tls.X25519}}
	client   = &http.Client{Transport: &http.Transport{TLSClientConfig: trustAll, MaxIdleConnsPerHost: pullers}, Timeout: patience}
)

func listen(addr string, withTLS bool) (net.Listener, error) {
	if !withTLS {
		return net.Listen("tcp", addr)
	}
	cert, err := rig.Certificate()
	if err != nil {
		return nil, err
	}
	return tls.Listen("tcp", addr, &tls.Config{Certificates: []tls.Certificate{cert}})
}

// dialFrom connects from a loopback address, and completes the handshake.
func (s *server) dialFrom(from net.IP) (net.Conn, error) {
	d := &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Timeout: patience}
	if s.tls {
		return tls.DialWithDialer(d, "tcp", s.listen, trustAll)
	}
	return d.Dial("tcp", s.listen)
}

func (s site) url(path string) string { return rig.Scheme(s.tls) + s.listen + path }

func (s site) originURL() string { return rig.Scheme(s.tls) + s.origin }

// overTLS returns l with TLS towards both the clients and the registry.
func (l load) overTLS() load {
	l.key += "-tls"
	l.name += " over TLS"
	l.tls = true
	return l
}
