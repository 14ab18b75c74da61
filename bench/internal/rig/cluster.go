package rig

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidepool-oci/tidepool/cache/base/system"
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
			err = s.startUntil(ctx, &s.API, "/api/v1/status/buildinfo")
		}
		if err != nil {
			return err
		}
	}
	return c.AwaitRing(ctx)
}

// ReadyMembersMetric is the number of members on a member's ring.
const ReadyMembersMetric = `tidepool_cluster_members{state="ready"}`

// AwaitRing waits until every member sees all members as ready. It reads their metrics, because each request for the ring would connect one
// member to all others.
func (c Cluster) AwaitRing(ctx context.Context) error {
	for i, s := range c {
		seesAll := func() bool {
			ready, _ := Cluster{s}.Sum(ctx, ReadyMembersMetric) // it may not listen yet
			return int(ready) == len(c)
		}
		for began := time.Now(); s.Gossip != "" && !seesAll(); {
			if time.Since(began) > longestStart || system.Sleep(ctx, 10*time.Millisecond+time.Since(began)/10) != nil {
				return fmt.Errorf("%s does not see all members:\n%s", MemberName(i), programtest.Tail(s.Log))
			}
		}
	}
	return nil
}

const longestStart = 3 * time.Minute

// Sum adds up a metric of all servers. The name includes its labels.
func (c Cluster) Sum(ctx context.Context, metric string) (sum float64, err error) {
	values := make([]float64, len(c))
	var reading errgroup.Group
	for i, s := range c {
		reading.Go(func() error {
			metrics, err := s.API.Read(ctx, "/metrics")
			if err != nil {
				return err
			}
			_, rest, _ := strings.Cut(string(metrics), "\n"+metric+" ")
			value, _, _ := strings.Cut(rest, "\n")
			if values[i], err = strconv.ParseFloat(value, 64); err != nil {
				return fmt.Errorf("no metric %s: %w", metric, err)
			}
			return nil
		})
	}
	err = reading.Wait()
	for _, value := range values {
		sum += value
	}
	return sum, err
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
