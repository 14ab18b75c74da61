//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package callersim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/networktest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// hostName is the name under which clients reach the registry through tidepool. Their credentials are for the registry there, even if the
// site has users of its own.
const hostName = "registry.tidepool.corp"

// member is a complete server.
type member struct {
	*world
	server *deployed.Instance
	name   string
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newLauncher returns a launcher in whose network a connection across a partition fails immediately.
func newLauncher(t *testing.T) *deployed.Launcher {
	l := deployed.NewLauncher(t, deployed.NewNetwork(t))
	l.Timing = deployed.RareChores
	l.FixMembership()
	dialFrom := l.DialFrom
	l.DialFrom = func(from string) origintest.DialFunc {
		return func(ctx context.Context, network, addr string) (net.Conn, error) {
			if to, _, _ := net.SplitHostPort(addr); !l.Network.Connected(from, to) {
				return nil, errors.New("the member is partitioned")
			}
			return dialFrom(from)(ctx, network, addr)
		}
	}
	return l
}

func (w *world) startCluster(size int, isDeployed bool) {
	if size > 4 { // A member tells only three others of a change, so it takes the regular rounds to reach everybody.
		w.Timing.RoundEvery = settling / 4
	}
	var servers []*deployed.Instance
	if isDeployed {
		servers = deployed.NewSite(w.Launcher, size).Members
	}
	for len(servers) < size {
		s := w.NewInstance(len(servers) + 1)
		s.Settings["access"] = deployed.Settings{"open": true}
		s.Settings["default_upstream"] = registry
		servers = append(servers, s)
	}
	w.Cluster(servers...)
	for _, s := range servers {
		s.Settings.In("upstreams")[registry] = deployed.Settings{
			"endpoints": "http://" + originAddress, "access": "caller", "access_for": accessFor.String(), "access_if_down": accessIfDown.String(),
		}
		s.Settings.In("hosts")[hostName] = registry
		s.Settings["memory"] = "64KiB"
		if rules, ok := s.Settings.In("access")["rules"].([]deployed.Settings); ok {
			s.Settings.In("access")["rules"] = append(rules, deployed.Settings{"who": "anyone", "may": "pull", "on": registry + "/**"})
		}
		s.Environment.Now = func() time.Time { return time.Now().Add(time.Duration(w.skipped.Load())) }
		w.members = append(w.members, &member{w, s, s.Settings.In("cluster")["name"].(string)})
	}
	w.WrapPeers = w.checkLists
	w.Start(servers...)
	w.t.Cleanup(func() { w.Stop(servers...) })
}

func (w *world) running() []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool { return !m.isRunning() })
}

func (m *member) isRunning() bool { return m.server.Server != nil }
func (m *member) start()          { m.Start(m.server) }
func (m *member) stop()           { m.Stop(m.server) }

// leave stops the member permanently, and checks that the others take all of its content.
func (m *member) leave() {
	node := m.server.Hook.Host.Cluster
	node.Drain()
	if _, isComplete := node.Copies.HandOver(m.t.Context()); !isComplete {
		m.t.Errorf("%s gave up after %d failed transfers, want a complete handover", m.name, node.Copies.Stats().Failed)
	}
	m.stop()
}

// partition cuts the member off from the others, until the network is healed.
func (m *member) partition() {
	for _, other := range m.members {
		if other != m {
			m.Network.Cut(networktest.Way{From: m.server.Host, To: other.server.Host}, networktest.Way{From: other.server.Host, To: m.server.Host})
		}
	}
	m.Network.BreakCut()
}

// checkLists checks that the lists that members exchange have no credentials.
func (w *world) checkLists(next http.Handler) http.Handler {
	return http.HandlerFunc(func(res http.ResponseWriter, req *http.Request) {
		if !strings.Contains(req.URL.Path, "/lists/") {
			next.ServeHTTP(res, req)
			return
		}
		var sent bytes.Buffer
		req.Body = io.NopCloser(io.TeeReader(req.Body, &sent))
		next.ServeHTTP(teeResponse{res, &sent}, req)
		if strings.HasSuffix(req.URL.Path, "/permissions") {
			w.exchanges.Add(1)
		}
		if text := sent.String(); strings.Contains(text, password) || strings.Contains(text, "user-") {
			w.t.Errorf("members exchanged credentials, want only hashes: %s", text)
		}
	})
}

type teeResponse struct {
	http.ResponseWriter
	copy io.Writer
}

func (r teeResponse) Write(b []byte) (int, error) {
	return io.MultiWriter(r.copy, r.ResponseWriter).Write(b)
}
