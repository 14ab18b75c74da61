package pullsim

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/sim/habits"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const (
	layerSize = 8 << 10
	diskSize  = 384 << 10 // about 20 images, so that disks are full for most of a run

	reachablePrefix = "10.0.1." // of servers that do not listen on loopback
)

var topologies = []string{"single", "cluster", "chain"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// site is a single server, a cluster or a chain, with the Internet behind it.
type site struct {
	*deployed.Launcher
	internet habits.Memory
	servers  []*deployed.Instance // that clients use
	central  *deployed.Instance   // nil unless it is a chain
}

func newSite(t *testing.T) *site {
	s := &site{Launcher: deployed.NewLauncher(t, deployed.NewNetwork(t)), internet: habits.InMemory(t, new(origintest.Net))}
	s.Timing = deployed.RareChores
	s.FixMembership()
	dialLocally := s.DialFrom
	s.DialFrom = func(host string) origintest.DialFunc {
		return func(ctx context.Context, network, addr string) (net.Conn, error) {
			if strings.HasPrefix(addr, "127.0.1.") || strings.HasPrefix(addr, reachablePrefix) {
				return dialLocally(host)(ctx, network, addr)
			}
			return s.internet.Dial(ctx, network, addr)
		}
	}
	return s
}

// upstreamFor returns the settings for a registry on the Internet.
func (s *site) upstreamFor(r *habits.Registry, hasCredentials bool) deployed.Settings {
	upstream := deployed.Settings{"endpoints": "https://" + r.Host, "ca_file": s.internet.CAFile}
	if hasCredentials {
		upstream["credentials"] = []deployed.Settings{{"username": habits.User, "password_file": s.SecretFile("password", habits.Password)}}
	}
	return upstream
}

// configure puts servers in front of an upstream. Those that clients use have the deployed configuration, or else the default settings.
func (s *site) configure(topology string, upstream deployed.Settings, isDeployed bool) {
	if topology == "chain" {
		s.central = s.newOpenServer(9)
		s.useUpstream(s.central, upstream)
		upstream = deployed.Settings{"endpoints": s.central.URL()}
	}
	size := 1
	if topology == "cluster" {
		size = 3
	}
	if isDeployed {
		s.servers = deployed.NewSite(s.Launcher, size).Members
	}
	for len(s.servers) < size {
		s.servers = append(s.servers, s.newOpenServer(len(s.servers)+1))
	}
	if size > 1 {
		s.Cluster(s.servers...)
	}
	for _, server := range s.servers {
		s.useUpstream(server, upstream)
	}
}

func (s *site) newOpenServer(number int) *deployed.Instance {
	server := s.NewInstance(number)
	server.Settings["access"] = deployed.Settings{"open": true}
	return server
}

// useDefaultAccess closes open servers. They also leave loopback, where a central cache would give its site the private images.
func (s *site) useDefaultAccess() {
	reachable := strings.NewReplacer("127.0.1.", reachablePrefix)
	for _, server := range append([]*deployed.Instance{s.central}, s.servers...) {
		if server != nil {
			delete(server.Settings, "access")
			server.Settings["listen"] = reachable.Replace(server.Settings["listen"].(string))
		}
	}
	if s.central != nil {
		s.servers[0].Settings.In("upstreams", deployed.Hub)["endpoints"] = s.central.URL()
	}
}

func (s *site) useUpstream(server *deployed.Instance, upstream deployed.Settings) {
	server.Settings.In("upstreams")[deployed.Hub] = upstream
	server.Settings["disk"] = fmt.Sprint(diskSize, "B")
	server.Settings["memory"] = "64KiB"
	server.Hook.Resolver = s.internet.Resolver()
}

func (s *site) start() {
	if s.central != nil {
		s.Start(s.central)
	}
	s.Start(s.servers...)
	s.T.Cleanup(func() { s.Stop(s.servers...) }) // together, so that none hands its content over to the others
}

func (s *site) send(c client, to *deployed.Instance, method, path string, ranges ...string) *httptest.ResponseRecorder {
	req, err := http.NewRequestWithContext(s.T.Context(), method, to.URL()+path, nil)
	must(s.T, err)
	req.Header.Set("User-Agent", c.agent)
	for _, span := range ranges {
		req.Header.Add("Range", span)
	}
	return s.Send(c.address, to, req)
}
