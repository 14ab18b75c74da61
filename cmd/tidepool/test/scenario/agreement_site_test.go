package scenario

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cluster/test/clustertest"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// siteSetup is the configuration of a site with two registries, corp.test and docker.io.
type siteSetup struct {
	members  int
	names    string // how clients name images: direct, alias, virtual, or hosted for a virtual upstream that begins with a hosted one
	access   string // to corp.test: anonymous, shared, caller, or saved for access: caller with access_if_down
	bucket   string // none, pushed or cached
	signed   bool
	aged     bool // new images are quarantined
	chained  bool // docker.io is reached through a central instance
	prefetch bool
	pushes   bool // anybody may push under the name of docker.io
	full     bool // the disks are full of old one-offs

	allowlist bool   // only admitted images are served, as with a scanner
	ifNone    string // of the admit rule; "": refuse with an allowlist, and otherwise the default
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func drawSetup(random *rand.Rand) siteSetup {
	sometimes := func() bool { return random.IntN(3) == 0 }
	return siteSetup{
		members: pick(random, 1, 3, 3), names: pick(random, "direct", "alias", "virtual", "hosted"),
		access: pick(random, "anonymous", "shared", "caller", "saved"), bucket: pick(random, "none", "none", "pushed", "cached"),
		signed: sometimes(), aged: sometimes(), chained: sometimes(), prefetch: sometimes(), full: sometimes(),
	}
}

func (s siteSetup) asksCallers() bool { return s.access == "caller" || s.access == "saved" }

// wholeSite runs complete servers in virtual time, with gossip, shared lists and the admin API.
type wholeSite struct {
	t         *testing.T
	setup     siteSetup
	corp, hub *origintest.Origin
	storage   *deployed.MemoryBucket
	signer    signer
	gossip    *clustertest.Net
	members   []*pool
}

const (
	siteTTL  = 20 * time.Second
	siteDisk = 2 << 20
)

func startSite(t *testing.T, setup siteSetup) *wholeSite {
	s := &wholeSite{t: t, setup: setup, corp: origintest.New(), hub: origintest.New(), storage: new(deployed.MemoryBucket),
		signer: newSigner(t, "key"), gossip: clustertest.New(1)}
	network := new(origintest.Net)
	origintest.ServeIn(t, network, "hub.test:80", s.hub)
	origintest.ServeIn(t, network, "corp.test:80", s.corp)
	s.corp.RequireToken(origintest.TokenServer{})
	s.corp.Account("ann", "pass of ann")
	s.corp.Account("eve", "pass of eve", "nothing")
	registries := map[string]string{"docker.io": "http://hub.test", "corp.test": "http://corp.test"}
	if setup.chained {
		registries["docker.io"] = fill(t, plan{net: network, file: `tags: [{match: "**", fresh: 0s, grace: 0s}]`}).url
	}
	file := s.configuration()
	secret := s.write("a secret of this test, of more than 16 bytes")
	for i := range setup.members {
		host := fmt.Sprint("127.0.1.", i+1)
		p := plan{net: network, registries: registries, file: file, fromLoopback: true,
			flags: map[string][]string{"listen": {host + ":5000"}, "admin": {host + ":5001"}, "drain": {"0s"}}}
		if setup.full {
			p.flags["disk"] = []string{fmt.Sprint(siteDisk>>20, "MiB")}
		}
		if setup.bucket != "none" {
			p = withBucket(s.storage, p)
		}
		if setup.members > 1 {
			p.flags["cluster-bind"] = []string{host + ":7946"}
			p.flags["peer-listen"] = []string{host + ":5002"}
			p.flags["cluster-name"] = []string{fmt.Sprint("m", i)}
			p.flags["cluster-secret-file"] = []string{secret}
			p.flags["join"] = []string{"127.0.1.1:7946"}
			s.connect(&p)
		}
		s.members = append(s.members, fill(t, p))
	}
	s.settle()
	return s
}

func (s *wholeSite) write(text string) string {
	file := filepath.Join(s.t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return file
}

func (s *wholeSite) configuration() string {
	password := s.write("pass of ann")
	lines := []string{
		fmt.Sprintf(`tags: [{match: "**", fresh: %v, grace: 0s}]`, siteTTL),
		fmt.Sprintf("in_use: {prefetch: %t}", s.setup.prefetch),
		fmt.Sprintf("access: {trusted_proxies: [127.0.0.1/32], open: %t}", s.setup.pushes),
		"upstreams:",
		"  corp.test: {cleartext_login: true, " + map[string]string{
			"shared": "credentials: [{username: ann, password_file: " + password + "}]",
			"caller": "access: caller, access_for: 20s",
			"saved":  "access: caller, access_for: 20s, access_if_down: 7d",
		}[s.setup.access] + "}",
		"  apps.test: {type: hosted}",
		map[string]string{
			"virtual": "  all: {type: virtual, of: [corp.test, docker.io]}",
			"hosted":  "  all: {type: virtual, of: [apps.test, corp.test, docker.io]}",
			"alias":   `aliases: [{from: "corp.test/**", to: "docker.io/**", when: missing}]`,
		}[s.setup.names],
	}
	if s.setup.pushes {
		lines = append(lines, "  docker.io: {push: true}")
	}
	if s.setup.bucket != "none" {
		lines = append(lines, fmt.Sprintf("bucket: {url: s3://images, endpoint: http://s3.test, region: here, access_key: a, secret_key_file: %s, cached: %t}",
			password, s.setup.bucket == "cached"))
	}
	rule := ""
	if s.setup.aged {
		rule += ", age: 3d"
	}
	if s.setup.allowlist {
		rule += ", age: forever"
	}
	if s.setup.allowlist || s.setup.ifNone != "" {
		rule += ", if_none: " + cmp.Or(s.setup.ifNone, "refuse")
	}
	if s.setup.signed {
		rule += ", signed_by: [{key_file: " + s.signer.file + "}]"
	}
	if rule != "" {
		lines = append(lines, `admit: {rules: [{on: "apps.test/**"}, {on: "*/team/**"`+rule+"}]}")
	}
	return strings.Join(lines, "\n")
}

// connect gives a member its way into the gossip network, which it closes when it stops.
func (s *wholeSite) connect(p *plan) {
	if bind := p.flags["cluster-bind"]; bind != nil {
		transport, err := s.gossip.Listen(netip.MustParseAddrPort(bind[0]))
		if err != nil {
			s.t.Fatal(err)
		}
		p.gossip = transport
	}
}

// settle waits until the tags have expired, and the background work is done.
func (s *wholeSite) settle() { time.Sleep(2 * siteTTL) }

// restartAfter stops all members for some time, which is much cheaper to simulate than their gossip.
func (s *wholeSite) restartAfter(d time.Duration) {
	for _, w := range s.members {
		w.close()
	}
	time.Sleep(d)
	for _, w := range s.members {
		s.connect(&w.plan)
		w.open()
	}
	time.Sleep(2 * time.Minute)
}

func (s *wholeSite) upstreamRequests() int { return s.corp.Count() + s.hub.Count() }

// loopbackListener gives the connections of a network in memory an address, so that they can be trusted to name their clients.
type loopbackListener struct{ net.Listener }

type loopbackConn struct{ net.Conn }

func (l loopbackListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return loopbackConn{c}, err
}

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
