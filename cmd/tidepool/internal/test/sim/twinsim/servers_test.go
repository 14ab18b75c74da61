package twinsim

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cluster/clustertest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/node"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/agingtest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/sim/habits"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

const (
	clusterSize = 3
	agedDisk    = 1 << 20
)

// instance is a complete server.
type instance struct {
	host     string
	settings settings
	running  *server.Server // nil while it is stopped
}

// settings are a part of a configuration file.
type settings = map[string]any

func (s *instance) url() string { return "http://" + s.host + ":5000" }

// deploy starts the servers of the setup.
func (w *world) deploy() {
	w.secrets = w.t.TempDir()
	w.exits = []*instance{w.newInstance(1)}
	w.entries = w.exits
	w.servers = w.exits
	switch w.setup.topology {
	case cluster:
		w.exits = w.newCluster()
		w.entries = w.exits
		w.servers = w.exits
	case site:
		w.entries = []*instance{w.newSite(w.exits[0])}
		w.servers = slices.Concat(w.exits, w.entries)
	}
	for _, s := range w.entries {
		s.upstreamSettings(hub)["push"] = w.setup.takesPushes
	}
	w.start(w.servers...)
	w.t.Cleanup(func() { w.stop(w.servers...) })
}

// newInstance configures a server that talks to the registries and the bucket.
func (w *world) newInstance(number int) *instance {
	host := fmt.Sprint("127.0.1.", number)
	upstreams := settings{corp: w.registrySettings(corp), hub: w.registrySettings(hub)}
	upstreams[virtual] = settings{"type": "virtual", "of": []string{corp, hub}}
	if w.setup.hostsInBucket {
		upstreams[hosted] = settings{"type": "hosted"}
		upstreams[virtual] = settings{"type": "virtual", "of": []string{hosted, corp, hub}}
	}
	s := &instance{host: host, settings: settings{
		"listen": host + ":5000", "admin": host + ":5001", "data": w.t.TempDir(), "disk": "2GiB", "scrub": "off", "well_known": false,
		"access": settings{"open": true}, "default_upstream": w.upstream(), "upstreams": upstreams,
	}}
	if w.setup.isAged {
		s.settings["disk"] = fmt.Sprint(agedDisk, "B")
	}
	if w.setup.hasBucket {
		s.settings["bucket"] = settings{
			"url": "s3://" + bucketName, "endpoint": "http://" + bucketHost, "cached": true,
			"access_key": "key", "secret_key_file": w.secretFile("bucket", "secret"),
		}
	}
	return s
}

func (s *instance) upstreamSettings(name string) settings {
	return s.settings["upstreams"].(settings)[name].(settings)
}

func (w *world) registrySettings(name string) settings {
	var urls, tokenHosts []string
	for _, r := range w.endpoints[name] {
		urls = append(urls, "https://"+r.Host)
		tokenHosts = append(tokenHosts, r.tokenHost())
	}
	s := settings{"endpoints": urls, "realm": tokenHosts, "ca_file": w.internet.CAFile}
	if w.setup.hasCredentials {
		s["credentials"] = []settings{{"username": habits.User, "password_file": w.secretFile("password", habits.Password)}}
	}
	return s
}

func (w *world) secretFile(name, secret string) string {
	file := filepath.Join(w.secrets, name)
	w.must(os.WriteFile(file, []byte(secret), 0o600))
	return file
}

func (w *world) newCluster() (members []*instance) {
	var addresses []string
	for i := range clusterSize {
		members = append(members, w.newInstance(i+1))
		addresses = append(addresses, members[i].gossipAddress())
	}
	for i, s := range members {
		s.settings["cluster"] = settings{
			"name": fmt.Sprint("m", i), "bind": s.gossipAddress(), "peer_listen": s.host + ":5002", "join": addresses,
			"secret_file": w.secretFile("cluster", "a secret of sixteen bytes and more"),
		}
	}
	return members
}

func (s *instance) gossipAddress() string { return s.host + ":7946" }

func (w *world) newSite(central *instance) *instance {
	s := w.newInstance(2)
	delete(s.settings, "bucket")
	for _, name := range []string{corp, hub} {
		clear(s.upstreamSettings(name))
		s.upstreamSettings(name)["endpoints"] = []string{central.url() + "/v2/" + name}
	}
	return s
}

// start starts servers, and waits until they are ready.
func (w *world) start(servers ...*instance) {
	gossip := clustertest.New(1)
	for _, s := range servers {
		file, err := json.Marshal(s.settings)
		w.must(err)
		loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(string(file))})
		w.must(err)
		env := server.Environment{
			FS:     agingtest.SteadyDisk{},
			Dial:   w.dialFrom(s.host),
			Listen: func(_, addr string) (net.Listener, error) { return w.network.Listen(addr) },
		}
		if w.fault.isOfDisk() && s == w.exits[0] {
			env.FS = &w.volume
		}
		ctx := w.t.Context()
		if loaded.Cluster.On() {
			transport, err := gossip.Listen(netip.MustParseAddrPort(s.gossipAddress()))
			w.must(err)
			ctx = node.WithTransport(ctx, transport)
		}
		s.running, err = server.Start(ctx, loaded.Config, zap.NewNop(), env)
		w.must(err)
	}
	for _, s := range servers {
		w.awaitReady(s)
	}
}

func (w *world) awaitReady(s *instance) {
	for began := time.Now(); ; time.Sleep(time.Second) {
		status, body, err := w.adminOf(s).Ask(w.t.Context(), http.MethodGet, "/readyz", nil)
		if status == http.StatusOK {
			return
		}
		if time.Since(began) > 2*time.Minute {
			w.t.Fatalf("%s responds to /readyz with %d %s (%v), want it to become ready", s.host, status, body, err)
		}
	}
}

func (w *world) stop(servers ...*instance) {
	var stopping sync.WaitGroup
	for _, s := range servers {
		if running := s.running; running != nil {
			s.running = nil
			stopping.Go(func() {
				if err := running.Stop(context.Background()); err != nil {
					w.t.Errorf("%s did not stop cleanly: %v", s.host, err)
				}
			})
		}
	}
	stopping.Wait()
}

// adminOf returns the client that commands use, with their time limits.
func (w *world) adminOf(s *instance) *cli.AdminClient {
	admin := cli.AdminAt("http://" + s.host + ":5001")
	admin.HTTP.Transport.(*http.Transport).DialContext = w.dialFrom("127.0.0.1")
	return admin
}

// age fills the disks with builds, and lets a week pass. The servers are stopped meanwhile, because a week of gossip would take too long.
func (w *world) age() {
	node := w.newSession(step{client: patientContainerd})
	defer node.close()
	past := agingtest.Site{T: w.t, Origin: w.endpoints[hub][0].Origin, Budget: agedDisk, Request: func(method, path string) int {
		response, _ := node.send(method, path, nil) // An error leaves the status at zero.
		return response.status
	}}
	past.Pull(past.Publish("history/ci", 14*len(w.exits), 8)...)
	w.stop(w.servers...)
	time.Sleep(7 * 24 * time.Hour)
	w.start(w.servers...)
}

// fillBucket has another server with the same bucket pull an image.
func (w *world) fillBucket(m image) {
	other := w.newInstance(9)
	w.start(other)
	defer w.stop(other)
	node := w.newSession(step{image: m, client: patientContainerd})
	defer node.close()
	node.server = other
	w.must(node.pull())
	time.Sleep(10 * time.Second) // for the uploads
}
