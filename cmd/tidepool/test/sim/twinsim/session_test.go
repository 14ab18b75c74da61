package twinsim

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// runtime is a version of containerd. Each repeats a request at once after 408 or 429, up to five attempts in all, but never after a timeout.
type runtime struct {
	agent         string
	headerTimeout time.Duration // 0: none
}

var (
	patientContainerd = runtime{agent: "containerd/v1.6.20"}
	currentContainerd = runtime{agent: "containerd/v2.4.3", headerTimeout: 30 * time.Second}
)

const attemptsPerRequest = 5

// errBrokeOff means that a response failed after it had begun, so that the server could no longer replace it with another.
var errBrokeOff = errors.New("the response broke off")

// unexpectedStatus is the status of a response that has ended a step.
type unexpectedStatus int

func (s unexpectedStatus) Error() string { return fmt.Sprint(int(s)) }

// session is one step's client, on a node that has not pulled anything yet.
type session struct {
	*world
	step
	server  *instance
	address string
	http    *http.Client

	recording sync.Mutex
	current   attempt
}

func (w *world) newSession(s step) *session {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nodes++
	address := fmt.Sprintf("10.1.%d.%d", w.nodes/256, w.nodes%256)
	transport := &http.Transport{DialContext: w.dialFrom(address), DisableCompression: true}
	if s.operation != nil && s.usesRuntime {
		transport.ResponseHeaderTimeout = s.client.headerTimeout
	}
	return &session{world: w, step: s, server: w.entries[s.entry%len(w.entries)], address: address, http: &http.Client{Transport: transport}}
}

func (s *session) close() { s.http.CloseIdleConnections() }

// timed starts the clock for a request, and returns the function that stops it.
func (s *session) timed(request string) (stop func()) {
	began := time.Now()
	return func() {
		s.recording.Lock()
		defer s.recording.Unlock()
		if took := time.Since(began); took > s.current.longestWait {
			s.current.longestWait = took
			s.current.slowestRequest = request
		}
	}
}

type response struct {
	status int
	header http.Header
	body   []byte
}

// send makes a request as the step's program would, and reads the whole response.
func (s *session) send(method, path string, body []byte) (r response, err error) {
	defer s.timed(method + " " + path)()
	for range attemptsPerRequest {
		if r, err = s.sendOnce(method, path, body); r.status != http.StatusRequestTimeout && r.status != http.StatusTooManyRequests {
			break
		}
	}
	return r, err
}

func (s *session) sendOnce(method, path string, body []byte) (response, error) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.server.URL()+path, bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	req.Header.Set("User-Agent", s.client.agent)
	if s.operation != nil && s.agent != "" {
		req.Header.Set("User-Agent", s.agent)
	}
	if s.isUser {
		req.SetBasicAuth(userName, userPassword)
	}
	if bytes.HasPrefix(body, []byte(`{"schemaVersion"`)) {
		req.Header.Set("Content-Type", origintest.OCIManifest)
	}
	res, err := s.http.Do(req)
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	r := response{status: res.StatusCode, header: res.Header}
	if r.body, err = io.ReadAll(res.Body); err != nil {
		return r, fmt.Errorf("%s %s: %w: %v", method, path, errBrokeOff, err)
	}
	return r, nil
}

// expect is send for a request that has to get a certain status.
func (s *session) expect(status int, method, path string, body []byte) (response, error) {
	r, err := s.send(method, path, body)
	if err == nil && r.status != status {
		err = fmt.Errorf("%s %s: %w %s %s", method, path, unexpectedStatus(r.status), r.header.Get("Cache-Status"), bytes.TrimSpace(r.body))
	}
	return r, err
}

// get returns a manifest or a blob. Wrong bytes fail the test, whatever the other run gets.
func (s *session) get(kind string, d content.Digest) ([]byte, error) {
	r, err := s.expect(http.StatusOK, http.MethodGet, s.path(kind+"/"+d.String()), nil)
	if err == nil && !d.Names(r.body) {
		s.t.Errorf("%v got %d bytes for %s, want the ones with that digest", s.step, len(r.body), d)
	}
	return r.body, err
}

func (s *session) path(rest string) string { return "/v2/" + s.image.repo + "/" + rest }

// fullName returns the name that commands use for the image.
func (s *session) fullName() string { return s.upstream() + "/" + s.image.repo + ":" + s.image.tag() }
