package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// server is a registry that runs.
type server struct {
	name string
	base string // URL of the repository to push to
	*programtest.Process
	client http.Client
}

func tidepool(ctx context.Context, o options) (*server, error) {
	return startTidepool(ctx, o, "tidepool", "")
}

// startTidepool starts a tidepool with an empty disk.
func startTidepool(ctx context.Context, o options, name, config string) (*server, error) {
	dir, err := os.MkdirTemp(o.Dir, "tidepool-")
	if err != nil {
		return nil, err
	}
	s := &programtest.Server{Binary: o.Binary, Dir: dir, Config: config, Flags: []string{"--hosted", "apps.test", "--log-level", "warn"}}
	if err := s.Start(ctx); err != nil {
		return nil, err
	}
	return &server{name: name, base: "http://" + s.Listen + "/v2/apps.test/app", Process: s.Process}, nil
}

const registryConf = `
version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: %s
http: {addr: %s, secret: none}
`

func distribution(ctx context.Context, o options) (*server, error) {
	return startDistribution(ctx, o, filepath.Base(o.registry), "{filesystem: {rootdirectory: "+filepath.Join(o.Dir, "registry")+"}}")
}

// startDistribution starts distribution's registry with this value of the key "storage".
func startDistribution(ctx context.Context, o options, name, storage string) (*server, error) {
	at, err := origintest.FreeAddress()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(o.Dir, "registry-")
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, "registry.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, registryConf, storage, at), 0o600); err != nil {
		return nil, err
	}
	p, err := startServer(ctx, dir, "http://"+at+"/v2/", o.registry, "serve", file)
	return &server{name: name, base: "http://" + at + "/v2/app", Process: p}, err
}

// startServer starts a program with its home and its log in dir, and waits until it answers at url.
func startServer(ctx context.Context, dir, url, program string, args ...string) (*programtest.Process, error) {
	cmd := exec.Command(program, args...)
	cmd.Env = []string{"HOME=" + dir, "OTEL_TRACES_EXPORTER=none"}
	p, err := programtest.Start(cmd, filepath.Join(dir, filepath.Base(program)+".log"))
	if err != nil {
		return nil, err
	}
	if err := p.Await(ctx, "an answer at "+url, func() bool { return programtest.Answers(url) }); err != nil {
		p.Kill()
		return nil, err
	}
	return p, nil
}

func (s *server) stop() { _ = s.Stop() } // distribution ends by the signal, which counts as an error

// push sends a layer as docker does: POST, PATCH with all of it, PUT. It returns the time until the registry has accepted it.
func (s *server) push(ctx context.Context, l layer) (took time.Duration, err error) {
	began := time.Now()
	at := s.base + "/blobs/uploads/"
	for _, step := range []struct {
		method string
		body   io.Reader
		want   int
	}{{http.MethodPost, nil, 202}, {http.MethodPatch, l.reader(), 202}, {http.MethodPut, nil, 201}} {
		if step.method == http.MethodPut {
			u, err := url.Parse(at)
			if err != nil {
				return 0, err
			}
			q := u.Query()
			q.Set("digest", l.digest)
			u.RawQuery = q.Encode()
			at = u.String()
		}
		if at, err = s.send(ctx, step.method, at, step.body, step.want); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}

// send makes a request and returns the address in its answer.
func (s *server) send(ctx context.Context, method, at string, body io.Reader, want int) (next string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, at, body)
	if err != nil {
		return "", err
	}
	if strings.Contains(at, "/manifests/") {
		req.Header.Set("Content-Type", imageType)
	}
	res, err := s.client.Do(req)
	if err != nil {
		return "", err
	}
	said, err := io.ReadAll(io.LimitReader(res.Body, 500))
	if err = errors.Join(err, res.Body.Close()); err != nil {
		return "", err
	}
	if res.StatusCode != want {
		return "", fmt.Errorf("%s: %s, want %d: %s", method, res.Status, want, said)
	}
	to, err := req.URL.Parse(res.Header.Get("Location"))
	if err != nil {
		return "", err
	}
	return to.String(), nil
}
