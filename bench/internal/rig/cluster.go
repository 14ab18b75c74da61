package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Cluster is a group of servers that start and end together. They become members of a cluster with [Cluster.Join].
type Cluster []*Server

// MemberName returns the name of the member at index i.
func MemberName(i int) string { return fmt.Sprint("m", i) }

// Join configures the servers to join the first one. A server without a gossip address gets a free one on loopback.
func (c Cluster) Join() (err error) {
	for i, s := range c {
		if s.Gossip == "" {
			if s.Gossip, err = origintest.FreeAddress(); err != nil {
				return err
			}
		}
		if err := writeFile(s.Dir, "secret", []byte("a secret of more than sixteen bytes\n")); err != nil {
			return err
		}
		s.Flags = append(s.Flags, "--cluster-name", MemberName(i), "--cluster-bind", s.Gossip,
			"--cluster-secret-file", filepath.Join(s.Dir, "secret"))
		if i > 0 {
			s.Flags = append(s.Flags, "--join", c[0].Gossip)
		}
	}
	return nil
}

// Start starts the servers that are not running, and waits until every member sees all members as ready. Call [Cluster.Kill] even if it
// fails.
func (c Cluster) Start(ctx context.Context) error {
	for _, s := range c {
		var err error
		switch {
		case s.Process != nil:
		case s.Gossip == "":
			err = s.Start(ctx)
		default: // a member may not be ready until others have joined
			err = s.startUntil(ctx, &s.API, "/api/v1/ring")
		}
		if err != nil {
			return err
		}
	}
	for i, s := range c {
		seesAll := func() bool { return s.Gossip == "" || len(s.ReadyMembers(ctx)) == len(c) }
		if err := s.Await(ctx, MemberName(i)+" sees all members", seesAll); err != nil {
			return err
		}
	}
	return nil
}

// Kill ends all servers immediately.
func (c Cluster) Kill() {
	for _, s := range c {
		s.Kill()
	}
}

// ReadyMembers returns the members that s sees as ready, or none if it does not respond. Unlike the function of that name in programtest,
// it also reaches a server in a [Namespace].
func (s *Server) ReadyMembers(ctx context.Context) []programtest.Member {
	var ring struct{ Members []programtest.Member }
	if body, err := s.API.Read(ctx, "/api/v1/ring"); err != nil || json.Unmarshal(body, &ring) != nil {
		return nil
	}
	return slices.DeleteFunc(ring.Members, func(m programtest.Member) bool { return m.State != "ready" })
}
