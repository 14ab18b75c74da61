package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// site is what a contestant is given: an address to listen on, a registry to stand before, a directory of its own.
type site struct {
	listen string // host:port
	origin string // host:port
	dir    string
	size   int64 // of the large blobs: caches of a fixed size must hold some
	tls    bool  // serve TLS, with the certificate in certFile and keyFile

	tidepool, registry string // their programs
}

// target is a proxy that can be put on a site. prepare writes its configuration and returns the command that runs
// it in the foreground.
type target struct {
	name    string
	prepare func(ctx context.Context, s site) (*exec.Cmd, error)
	only    string // the one kind of load that it meets; "": all
	login   string // that clients send, as NAME:PASSWORD; "": none
	tls     bool   // can serve TLS
}

// contestants are in the order of the table's columns; the first is measured against the others.
var contestants = []target{
	{name: "tidepool", prepare: tidepool, tls: true},
	{name: "tidepool-rules", prepare: tidepoolWithRules, only: "manifest", login: "ann:password"},
	{name: "tidepool-admit", prepare: tidepoolThatWaits, only: "manifest"},
	{name: "nginx", prepare: nginx, tls: true},
	{name: "docker-registry", prepare: dockerRegistry},
	{name: "zot", prepare: zot},
	{name: "varnish", prepare: varnish},
	{name: "bare-go", prepare: bareGo, only: "manifest"}, // it keeps all in memory, which the others then lack
	{name: "bare-sendfile", prepare: bareLoop(loopSendfile), only: "hot"},
	{name: "bare-memory", prepare: bareLoop(loopMemory), only: "hot"},
	{name: "bare-verified", prepare: bareLoop(loopVerified), only: "cold"},
}

func contestantNames() (names []string) {
	for _, c := range contestants {
		names = append(names, c.name)
	}
	return names
}

// server is a contestant that runs.
type server struct {
	name  string
	only  string // the kind of load; "": all
	login string // as NAME:PASSWORD; "": none
	site
	*programtest.Process
}

// launch starts c in a directory under parent and waits until it answers.
func launch(ctx context.Context, c target, s site, parent string) (*server, error) {
	var err error
	if s.dir, err = os.MkdirTemp(parent, c.name+"-"); err != nil {
		return nil, err
	}
	if s.listen, err = origintest.FreeAddress(); err != nil {
		return nil, err
	}
	if s.tls {
		if err := writeCertificate(s.dir); err != nil {
			return nil, err
		}
	}
	v := &server{name: c.name, only: c.only, login: c.login, site: s}
	cmd, err := c.prepare(ctx, s)
	if err == nil {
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
func (v *server) stop() error {
	_ = v.Stop() // some contestants end by the signal, which counts as an error
	return os.RemoveAll(v.dir)
}
