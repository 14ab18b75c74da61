package hosted

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidepool-oci/tidepool/bench/internal/rig"
	"github.com/tidepool-oci/tidepool/cache/base/system"
	"github.com/tidepool-oci/tidepool/cache/content"
)

const (
	clients   = 4
	roundTime = time.Second
	// settleTime is how long a server gets for its housekeeping after the start.
	settleTime = 15 * time.Second
)

// config returns the configuration of a server that keeps untagged images for the given time.
func config(untagged time.Duration) string {
	return fmt.Sprintf("scrub: off\nwell_known: false\naccess: {open: true}\npush: {untagged: %s}\n", untagged)
}

// newRegistry returns a tidepool that accepts pushes.
func newRegistry(binary, dir string) *rig.Server {
	s := rig.NewServer(binary, dir, "--log-level", "warn", "--hosted", registry, "--default-upstream", registry)
	s.Data = dir
	s.Config = config(24 * time.Hour)
	s.Registry.Transport.MaxIdleConnsPerHost = clients
	return s
}

// server is a tidepool with pushed images, and its results.
type server struct {
	*rig.Server
	*figures
	lastPush atomic.Int64

	mu     sync.Mutex
	pushed []string // the paths of the tags that the load has pushed and not deleted yet
}

func (s *server) repo(n int) string    { return repoOf(n, s.Repositories) }
func (s *server) tagPath(n int) string { return rig.ManifestPath(s.repo(n), tag(n)) }

func (s *server) get(ctx context.Context, path string) error {
	return s.Registry.Send(ctx, http.MethodGet, path, http.StatusOK)
}

// restart returns the time from the start of the new process to its first response.
func (s *server) restart(ctx context.Context) (time.Duration, error) {
	if err := s.Stop(); err != nil {
		return 0, err
	}
	return s.TimeStart(ctx, s.tagPath(few/2))
}

// measureStarts measures the time to the first response, and then the idle memory. It leaves the server running.
func (s *server) measureStarts(ctx context.Context, rounds int) (err error) {
	for range rounds {
		took, err := s.restart(ctx)
		if err != nil {
			return err
		}
		s.FirstAnswer = append(s.FirstAnswer, rig.Milliseconds(took))
	}
	if err := system.Sleep(ctx, settleTime); err != nil {
		return err
	}
	s.IdleMemory, _, err = s.Memory()
	return err
}

// sample picks one of as many tags as the smallest server has, spread over the whole registry. That way, every server holds the same
// number of manifests in its memory cache.
func (s *server) sample(i int) int { return i % few * (s.Tags / few) }

// load is a kind of request.
type load struct {
	name string
	send func(ctx context.Context, s *server, i int) error
}

var loads = []load{
	{"manifest by tag", func(ctx context.Context, s *server, i int) error { return s.get(ctx, s.tagPath(s.sample(i))) }},
	{"referrers", func(ctx context.Context, s *server, i int) error {
		subject := s.image(i%signedImages, nil)
		return s.get(ctx, "/v2/"+subject.Repo+"/referrers/"+content.Sum(subject.Manifest).String())
	}},
	{"page of 50 tags", func(ctx context.Context, s *server, i int) error {
		n := s.sample(i % (few / 2))
		return s.get(ctx, "/v2/"+s.repo(n)+"/tags/list?n=50&last="+tag(n))
	}},
	{"page of 50 repositories", func(ctx context.Context, s *server, i int) error {
		return s.get(ctx, "/v2/_catalog?n=50&last="+s.repo(s.sample(i%(few/2))))
	}},
	{"push of a tag", func(ctx context.Context, s *server, i int) error {
		img := s.image(i%few, nil)
		img.Reference = "new" + tag(int(s.lastPush.Add(1)))
		err := s.Registry.PutManifest(ctx, img)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pushed = append(s.pushed, rig.ManifestPath(img.Repo, img.Reference))
		return err
	}},
	{"delete of a tag", func(ctx context.Context, s *server, _ int) error {
		s.mu.Lock()
		last := len(s.pushed) - 1
		if last < 0 {
			s.mu.Unlock()
			return rig.ErrDone
		}
		path := s.pushed[last]
		s.pushed = s.pushed[:last]
		s.mu.Unlock()
		return s.Registry.Send(ctx, http.MethodDelete, path, http.StatusAccepted)
	}},
}

// measureRate records how many requests per second the server handles in one round.
func (s *server) measureRate(ctx context.Context, l load) error {
	began := time.Now()
	requests, err := rig.Load(ctx, clients, roundTime, func(_, i int) error { return l.send(ctx, s, i) })
	s.PerSecond[l.name] = append(s.PerSecond[l.name], float64(requests)/time.Since(began).Seconds())
	return err
}
