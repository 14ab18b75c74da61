package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cluster"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// secret is the members': its own file for each run would prove nothing more.
const secret = "a secret of a bench, of more than sixteen bytes\n"

// member is one tidepool.
type member struct {
	name string
	url  string // where clients come in
	programtest.Server
}

// pool is a cluster that runs, before a registry of its own.
type pool struct {
	dir      string
	origin   *origintest.Origin
	registry *origintest.Server
	members  []*member
	ring     *cluster.Ring
	client   *http.Client
}

// gather starts n members before a registry. Those that tls names speak TLS to clients.
func gather(ctx context.Context, o options, n int, tls ...int) (_ *pool, err error) {
	p := &pool{origin: origintest.New()}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.stop())
		}
	}()
	if p.dir, err = os.MkdirTemp(o.Dir, "members-"); err != nil {
		return nil, err
	}
	if p.registry, err = origintest.Listen(p.origin, nil); err != nil {
		return nil, err
	}
	certificate, err := p.certify(n)
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(p.file("secret"), []byte(secret), 0o600); err != nil {
		return nil, err
	}
	seed, err := free(host(0))
	if err != nil {
		return nil, err
	}
	for i := range n {
		var more []string
		for _, t := range tls {
			if t == i {
				more = certificate
			}
		}
		if err := p.start(o, i, seed, more); err != nil {
			return nil, err
		}
	}
	return p, p.settle(ctx)
}

func (p *pool) file(name string) string { return filepath.Join(p.dir, name) }

// host is a member's own address on loopback.
func host(i int) string { return "127.0.0." + strconv.Itoa(10+i) }

// free is an address at a host that nobody listens on now.
func free(host string) (string, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}

// certify makes a certificate for all members, has the clients believe it, and returns the flags that use it.
func (p *pool) certify(n int) ([]string, error) {
	ca, err := origintest.NewCA()
	if err != nil {
		return nil, err
	}
	names := make([]string, n)
	for i := range names {
		names[i] = host(i)
	}
	cert, err := ca.Issue(time.Now().Add(24*time.Hour), names...)
	if err != nil {
		return nil, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	if err != nil {
		return nil, err
	}
	p.client = newClient(ca.Pool())
	return []string{"--tls-cert", p.file("cert"), "--tls-key", p.file("key")}, errors.Join(
		os.WriteFile(p.file("cert"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}), 0o600),
		os.WriteFile(p.file("key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
}

// start starts a member, which meets the others at seed.
func (p *pool) start(o options, i int, seed string, more []string) error {
	m := &member{name: "m" + strconv.Itoa(i)}
	config := fmt.Sprintf("cluster: {name: %s, zone: zone%d/%[1]s}\n", m.name, i%cmp.Or(o.zones, zoneCount))
	disk := fmt.Sprint(cmp.Or(o.disk, 20<<30), "B")
	m.Server = programtest.Server{Binary: o.Binary, Dir: p.file(m.name), Config: config,
		Flags: []string{"--upstream", "docker.io=" + p.registry.URL, "--cluster-secret-file", p.file("secret"), "--log-level", "warn", "--disk", disk}}
	gossip, addresses := seed, []*string{&m.Listen, &m.Admin}
	if i > 0 {
		addresses = append(addresses, &gossip)
		m.Flags = append(m.Flags, "--join", seed)
	}
	for _, addr := range addresses {
		var err error
		if *addr, err = free(host(i)); err != nil {
			return err
		}
	}
	m.Flags = append(append(m.Flags, "--cluster-bind", gossip), more...)
	m.url = "http://" + m.Listen
	if len(more) > 0 {
		m.url = "https://" + m.Listen
	}
	if err := m.Launch(); err != nil {
		return err
	}
	p.members = append(p.members, m)
	return nil
}

// settle waits until each member sees all of them as ready.
func (p *pool) settle(ctx context.Context) error {
	for _, m := range p.members {
		if err := m.Await(ctx, m.name+" sees all members", func() bool { return p.sees(m) }); err != nil {
			return err
		}
	}
	return nil
}

// sees asks m for its ring, and reports whether all are on it.
func (p *pool) sees(m *member) bool {
	var all []cluster.Member
	for _, one := range programtest.ReadyMembers(m.Admin) {
		all = append(all, cluster.Member{Name: one.Name, Addr: one.Address, Weight: one.Weight, State: cluster.Ready})
	}
	p.ring = cluster.NewRing(all)
	return len(all) == len(p.members)
}

// owner is the member that owns an object, by its place.
func (p *pool) owner(ref content.Ref) int {
	name := p.ring.Owners(cluster.KeyOf(ref), 1)[0].Name
	i, _ := strconv.Atoi(strings.TrimPrefix(name, "m"))
	return i
}

// stop ends the members and the registry.
func (p *pool) stop() error {
	for _, m := range p.members {
		m.Kill() // its data is thrown away
	}
	if p.client != nil {
		p.client.CloseIdleConnections()
	}
	if p.registry != nil {
		p.registry.Close()
	}
	return os.RemoveAll(p.dir)
}
