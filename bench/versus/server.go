package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// site is what a contestant is given: an address to listen on, a registry to stand before, a directory of its own.
type site struct {
	listen string // host:port
	origin string // host:port
	dir    string
	size   int64 // of the large blobs: caches of a fixed size must hold some
	setup

	admin string   // tidepool's admin listener
	flags []string // additional flags for tidepool

	tidepool, registry string // their programs
}

// setup is what a load requires of a server.
type setup struct {
	tls  bool // towards the clients and the registry
	aged bool // tidepool has a small, full disk and a history

	deployed bool // it logs each request and issues tokens; tidepool also verifies them, and has access rules
	members  int  // of tidepool's cluster; other contestants stay one server
}

// target is a proxy that can be put on a site. prepare writes its configuration and returns the command that runs
// it in the foreground.
type target struct {
	name    string
	prepare func(ctx context.Context, s site) (*exec.Cmd, error)
	only    string // it meets only the loads whose keys begin with this
	login   string // that clients send, as NAME:PASSWORD; "": none
	hasTLS  bool
	isOurs  bool   // it is a tidepool
	binary  string // of an earlier release

	needsTLSOrigin bool // also in loads without TLS, or it would not stream
}

func (c target) takesPart(l load) bool {
	if l.tls && !c.hasTLS {
		return false
	}
	return strings.HasPrefix(l.key, c.only) && (c.isOurs || !l.ours)
}

// contestants are in the order of the table's columns; the first is measured against the others.
var contestants = []target{
	{name: "tidepool", prepare: tidepool, hasTLS: true, isOurs: true},
	{name: "tidepool-rules", prepare: tidepoolWithRules, only: "hits", login: "ann:password", isOurs: true},
	{name: "tidepool-admit", prepare: tidepoolThatWaits, only: "hits", isOurs: true},
	{name: "nginx", prepare: nginx, hasTLS: true},
	{name: "docker-registry", prepare: dockerRegistry, hasTLS: true},
	{name: "zot", prepare: zot, hasTLS: true, needsTLSOrigin: true},
	{name: "varnish", prepare: varnish},
}

func contestantNames() (names []string) {
	for _, c := range contestants {
		names = append(names, c.name)
	}
	return names
}

// server is a contestant that runs.
type server struct {
	target
	site
	*programtest.Process
	requests  *atomic.Int64 // that the origin got from it
	idleSince usage
	peers     []*server // the other members of its cluster
}

func (v *server) cluster() []*server { return append([]*server{v}, v.peers...) }

// launchCluster is launch for all members of a cluster. It returns the first.
func launchCluster(ctx context.Context, c target, s site, parent string) (first *server, err error) {
	secret := filepath.Join(parent, "secret")
	if err := os.WriteFile(secret, []byte("a secret of more than sixteen bytes\n"), 0o600); err != nil {
		return nil, err
	}
	var started []*server
	defer func() {
		for _, member := range started {
			if err != nil {
				_ = member.stop() // the first error tells more
			}
		}
	}()
	flags := slices.Concat(s.flags, []string{"--cluster-secret-file", secret})
	for i := range s.members {
		gossip, err := origintest.FreeAddress()
		if err != nil {
			return nil, err
		}
		s.flags = slices.Concat(flags, []string{"--cluster-name", rig.MemberName(i), "--cluster-bind", gossip})
		member, err := launch(ctx, c, s, parent)
		if err != nil {
			return nil, err
		}
		started = append(started, member)
		flags = append(flags, "--join", gossip)
	}
	for _, member := range started {
		seesAll := func() bool { return len(programtest.ReadyMembers(member.admin)) == s.members }
		if err := member.Await(ctx, "a complete cluster", seesAll); err != nil {
			return nil, err
		}
	}
	started[0].peers = started[1:]
	return started[0], nil
}

// launch starts c in a directory under parent and waits until it answers.
func launch(ctx context.Context, c target, s site, parent string) (*server, error) {
	var err error
	if s.dir, err = os.MkdirTemp(parent, "server-"); err != nil {
		return nil, err
	}
	if s.listen, err = origintest.FreeAddress(); err != nil {
		return nil, err
	}
	if s.admin, err = origintest.FreeAddress(); err != nil {
		return nil, err
	}
	if s.tls || c.needsTLSOrigin {
		if err := rig.WriteCertificate(s.dir); err != nil {
			return nil, err
		}
	}
	v := &server{target: c, site: s}
	cmd, err := c.prepare(ctx, s)
	if err == nil {
		cmd.Env = append(cmd.Environ(), "TMPDIR="+s.dir, "SSL_CERT_FILE="+filepath.Join(s.dir, rig.CertFile))
		v.Process, err = programtest.Start(cmd, filepath.Join(s.dir, "log"))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.dir))
	}
	if v.Await(ctx, "an answer", func() bool { return v.answers(ctx) }) != nil {
		err := fmt.Errorf("no answer on %s; it said: %s", v.listen, lastLine([]byte(programtest.Tail(v.Log))))
		return nil, errors.Join(err, v.stop())
	}
	return v, nil
}

// answers reports whether the server answers the API's base.
func (v *server) answers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.url("/v2/"), nil)
	if err != nil {
		return false
	}
	req.Close = true
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusUnauthorized
}

// pid is the number of the server's process.
func (v *server) pid() int { return v.Cmd.Process.Pid }

// stop ends the process and removes its directory.
func (v *server) stop() (err error) {
	for _, peer := range v.peers {
		err = errors.Join(err, peer.stop())
	}
	if v.isOurs {
		v.Kill() // a member would first hand its content over
	}
	_ = v.Stop() // some contestants end by the signal, which counts as an error
	return errors.Join(err, os.RemoveAll(v.dir))
}
