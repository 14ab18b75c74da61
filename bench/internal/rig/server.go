package rig

import (
	"context"
	"errors"
	"time"

	"github.com/tidepool-oci/tidepool/bench/netns"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
)

// Server is a tidepool together with clients for its two listeners. It keeps its addresses and its data when it restarts.
type Server struct {
	programtest.Server // its Process is nil while the server is stopped

	Registry Client // pulls and pushes
	API      Client // calls the admin API
	Gossip   string // the address of a cluster member; see [Cluster.Join]

	hasTLS bool
}

// NewServer returns a server that keeps its files in dir. Its fields can be changed until it starts.
func NewServer(binary, dir string, flags ...string) *Server {
	s := &Server{Binary: binary, Dir: dir, Flags: flags}
	s.Registry.Timeout = time.Minute
	return s
}

// MoveTo makes the server run in a namespace. Its clients connect from inside, so their traffic does not cross the link.
func (s *Server) MoveTo(n *Namespace) {
	s.Under = n.Enter()
	s.Registry.Transport.DialContext = n.Dial
	s.Registry.Timeout = 0 // a pull takes as long as the link needs
	s.API.Transport.DialContext = n.Dial
}

// Launch starts the process without waiting for it.
func (s *Server) Launch() error {
	err := s.Server.Launch()
	s.Registry.URL = Scheme(s.hasTLS) + s.Listen
	s.API.URL = "http://" + s.Admin
	return err
}

// Start starts the server and waits until it is ready.
func (s *Server) Start(ctx context.Context) error { return s.startUntil(ctx, &s.API, "/readyz") }

// TimeStart starts the server and returns how long it took until a GET request for path succeeded.
func (s *Server) TimeStart(ctx context.Context, path string) (time.Duration, error) {
	began := time.Now()
	err := s.startUntil(ctx, &s.Registry, path)
	return time.Since(began), err
}

func (s *Server) startUntil(ctx context.Context, c *Client, path string) error {
	if err := s.Launch(); err != nil {
		return err
	}
	var lastErr error
	err := s.Await(ctx, "a response to "+path, func() bool {
		_, lastErr = c.Get(ctx, path)
		return lastErr == nil
	})
	if err != nil {
		s.Kill()
	}
	return errors.Join(err, lastErr)
}

// Stop shuts the server down gracefully, if it is running.
func (s *Server) Stop() error {
	if s.Process == nil {
		return nil
	}
	s.closeIdleConnections()
	err := s.Server.Stop()
	s.Process = nil
	return err
}

// Kill ends the server as a crash would, if it is running. Use it when the data is thrown away: a cluster member that stops gracefully
// first hands its content over.
func (s *Server) Kill() {
	if s.Process != nil {
		s.Server.Kill()
		s.closeIdleConnections()
		s.Process = nil
	}
}

func (s *Server) closeIdleConnections() {
	s.Registry.Transport.CloseIdleConnections()
	s.API.Transport.CloseIdleConnections()
}

// Memory returns the resident memory in MiB, split into anonymous memory and the pages of mapped files.
func (s *Server) Memory() (anonymous, files float64, err error) {
	return netns.Process{Cmd: s.Cmd}.Memory()
}

// CPUTime returns the CPU time that the server has used since it started.
func (s *Server) CPUTime() (time.Duration, error) { return netns.Process{Cmd: s.Cmd}.ProcessorTime() }
