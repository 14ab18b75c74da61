package netns

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/programtest"
)

// Tidepool is a tidepool that a benchmark starts and stops several times, and the client that measures it.
//
// Deprecated: The benchmarks no longer use it. Use programtest.Server, which can also be restarted.
type Tidepool struct {
	Process
	Binary      string
	Dir         string // its data directory, which also has its configuration and its log
	Connections int    // that the client keeps open
	Admin       string // address of the running server's admin listener

	server *programtest.Server // nil: none runs
	base   string
	client *http.Client
}

// Start starts the process and returns how long it takes until a GET request for the path first is answered with 200. env and flags are
// added to its own.
func (t *Tidepool) Start(ctx context.Context, config, first string, env []string, flags ...string) (took time.Duration, err error) {
	s := &programtest.Server{Binary: t.Binary, Dir: t.Dir, Data: t.Dir, Config: config, Env: env,
		Flags: append([]string{"--log-level", "warn"}, flags...)}
	began := time.Now()
	if err := s.Launch(); err != nil {
		return 0, err
	}
	t.server, t.Process, t.Admin, t.base = s, Process{s.Cmd}, s.Admin, "http://"+s.Listen
	t.client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: t.Connections}, Timeout: time.Minute}
	var last error
	err = s.Await(ctx, "the first answer", func() bool {
		last = t.Send(ctx, http.MethodGet, first, nil, http.StatusOK)
		return last == nil
	})
	return time.Since(began), errors.Join(err, last)
}

// Stop stops the process, if it runs.
func (t *Tidepool) Stop() error {
	if t.server == nil {
		return nil
	}
	t.client.CloseIdleConnections()
	err := t.server.Stop()
	t.server, t.Process = nil, Process{}
	return err
}

// Send makes a request and reads the answer, whose status must be want. A body is a manifest.
func (t *Tidepool) Send(ctx context.Context, method, path string, body []byte, want int) error {
	req, err := http.NewRequestWithContext(ctx, method, t.base+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/vnd.oci.image.manifest.v1+json")
	}
	res, err := t.client.Do(req)
	if err != nil {
		return err
	}
	if res.StatusCode != want {
		text, _ := io.ReadAll(io.LimitReader(res.Body, 200)) // the status is said in any case
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	_, unread := io.Copy(io.Discard, res.Body)
	return errors.Join(err, unread, res.Body.Close())
}
