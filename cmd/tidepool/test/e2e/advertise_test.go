package e2e

import (
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestMembersMeetEverywhere has members on two hosts that listen at every address, and mostly do not say which is theirs.
func TestMembersMeetEverywhere(t *testing.T) {
	testenv.Extended(t)
	if !testenv.InNetwork(t, "nsenter") {
		return
	}
	for what, c := range map[string]struct {
		bind            string
		six, advertised bool // by IPv6 alone; --cluster-advertise is said, as the chart does
	}{
		"IPv4":           {bind: "0.0.0.0:7946"},
		"both, by IPv4":  {bind: "[::]:7946"},
		"both, by IPv6":  {bind: "[::]:7946", six: true},
		"IPv6, and said": {bind: "0.0.0.0:7946", six: true, advertised: true},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			l := newLAN(t, origintest.New())
			if c.six {
				run(t, nil, "ip", "addr", "add", six(l.ip(1))+"/64", "dev", l.name("br", 0), "nodad")
			}
			for i := range 2 {
				s := l.station()
				if c.six {
					s.run(t, "ip", "addr", "flush", "dev", l.name("t", i))
					s.ip = six(s.ip)
					s.run(t, "ip", "addr", "add", s.ip+"/64", "dev", l.name("t", i), "nodad")
				}
				l.everywhere(s, c.bind, c.advertised)
			}
			l.sees(2, l.members...)
			for i, p := range l.members {
				other := l.stations[1-i].ip
				if known := memberHosts(t, p); !slices.Contains(known, other) {
					t.Errorf("the member at %s knows members at %v, and there is one at %s", l.stations[i].ip, known, other)
				}
			}
		})
	}
}

// memberHosts are where p reaches the members that it knows.
func memberHosts(t *testing.T, p *tidepool) (hosts []string) {
	t.Helper()
	type doc struct {
		Cluster struct{ Members []struct{ Address string } }
	}
	for _, m := range state[doc](t, p, "/api/v1/status").Cluster.Members {
		host, _, err := net.SplitHostPort(m.Address)
		must(t, err)
		hosts = append(hosts, host)
	}
	return hosts
}

// six is the address for IPv6 that goes with one for IPv4: in a network of its own for each LAN.
func six(ip string) string {
	i := strings.LastIndexByte(ip, '.')
	return "fd" + strings.ReplaceAll(ip[:i], ".", ":") + "::" + ip[i+1:]
}

// everywhere starts a member that listens at every address of a station, and joins that of the first.
func (l *lan) everywhere(s *station, bind string, advertised bool) {
	l.t.Helper()
	p := &tidepool{t: l.t, addr: net.JoinHostPort(s.ip, "5000"), admin: net.JoinHostPort(s.ip, "5001"), data: filepath.Join(l.t.TempDir(), "data")}
	p.under = append([]string{"nsenter"}, s.enter()...)
	p.args = []string{"--listen", ":5000", "--admin", ":5001", "--cluster-bind", bind, "--cluster-secret-file", l.secret, "--join", l.stations[0].ip}
	if advertised {
		p.args = append(p.args, "--cluster-advertise", s.ip)
	}
	p.restart()
	l.t.Cleanup(p.Kill)
	l.members = append(l.members, p)
}
