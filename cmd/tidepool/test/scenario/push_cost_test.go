package scenario

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// memberLinks counts the bytes between members, and can delay large messages.
type memberLinks struct {
	bytes   atomic.Int64
	perByte atomic.Int64 // nanoseconds
}

type memberLink struct {
	net.Conn
	*memberLinks
}

func (c memberLink) Read(p []byte) (int, error) {
	const large = 2 << 10 // more than a probe or a handshake sends at once
	n, err := c.Conn.Read(p)
	c.bytes.Add(int64(n))
	if n > large {
		time.Sleep(time.Duration(int64(n) * c.perByte.Load()))
	}
	return n, err
}

func (c memberLink) Write(p []byte) (int, error) {
	c.bytes.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// startClusterWithTags returns three members with a repository whose tags all point to one image, which is cheap to push.
func startClusterWithTags(t *testing.T, tags int) (*hostingSite, *memberLinks, []byte) {
	s, links := startHostingSite(t, inCluster, fleetSetup{push: "rules: [{on: '**', keep: 30d}]"}), new(memberLinks)
	for _, w := range s.members {
		w.plan.environment.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := s.network.DialContext(ctx, network, addr)
			if err != nil {
				return nil, err
			}
			return memberLink{conn, links}, nil
		}
	}
	s.restart(false, s.members...)
	image := s.next().image(ciRepo, "0", "layer")
	holder := s.holderOfCIRepo()
	for i := 1; i < tags; i++ {
		holder.manifest(ciRepo, fmt.Sprint(i), image).is(t, http.StatusCreated)
	}
	s.settle()
	return s, links, image
}

func (s *hostingSite) holderOfCIRepo() *pool {
	name := s.members[0].cluster.Claims.Order(content.Ref{Registry: apps, Repo: "app"}.Repository())[0]
	return s.members[slices.IndexFunc(s.members, func(w *pool) bool { return w.cluster.Self() == name })]
}

func TestMembersExchangeNoMoreInALargeRepository(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	large := 400
	if testenv.Long {
		large = 2000
	}
	exchanged := map[int]map[string]int64{}
	for _, tags := range []int{large / 10, large} {
		bubble(t, fmt.Sprint(tags, " tags"), func(t *testing.T) {
			s, links, image := startClusterWithTags(t, tags)
			var pushed []byte
			exchanged[tags] = map[string]int64{}
			measure := func(what string, do func(*pool)) {
				before := links.bytes.Load()
				for _, w := range s.members {
					do(w)
				}
				time.Sleep(time.Minute) // for what members do afterwards
				exchanged[tags][what] = links.bytes.Load() - before
			}
			measure("push", func(w *pool) { pushed = w.image(ciRepo, "new", "new layer") })
			measure("pull", func(w *pool) { w.has(ciRepo+"/manifests/0", image) })
			measure("deletion", func(w *pool) { w.send(http.MethodDelete, at(ciRepo, digestOfManifest(pushed)), nil) })
			s.wantExisting(false, "new")
		})
	}
	const handshakes = 16 << 10 // idle connections are closed at varying times
	for what, got := range exchanged[large] {
		if want := exchanged[large/10][what]; want > 0 && got > want+handshakes {
			t.Errorf("members exchange %d bytes for a %s, want no more than the %d with a tenth of the tags", got, what, want)
		}
	}
}

// The links are slow enough for the list of a repository's entries to take about a second, as it does with tens of thousands of tags.
func TestRestartOfALargeRepositorysHolderFailsNoPull(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, how := range []string{"crash", "hand-over"} {
		bubble(t, how, func(t *testing.T) {
			testenv.ExtendedUnless(t, how == "crash")
			s, links, image := startClusterWithTags(t, 100)
			links.perByte.Store(int64(50 * time.Microsecond))
			holder := s.holderOfCIRepo()
			var clients sync.WaitGroup
			end := time.Now().Add(time.Minute)
			for _, w := range slices.DeleteFunc(slices.Clone(s.members), func(w *pool) bool { return w == holder }) {
				clients.Go(func() {
					for i := 0; time.Now().Before(end); i++ {
						if a := w.manifest(ciRepo, fmt.Sprint(w.cluster.Self(), i), image); a.status != http.StatusTooManyRequests { // clients retry that
							a.is(t, http.StatusCreated)
						}
						time.Sleep(time.Second)
					}
				})
				clients.Go(func() {
					for ; time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
						began := time.Now()
						if a := w.get(at(ciRepo, "0")); a.status != http.StatusOK || time.Since(began) > 8*time.Second {
							t.Errorf("a pull gets %v after %v, want 200 within 8 s: %s", a, time.Since(began), a.body)
						}
					}
				})
			}
			time.Sleep(5 * time.Second)
			if how == "crash" {
				s.stopWithoutHandover(holder)
			}
			s.restart(false, holder)
			clients.Wait()
			links.perByte.Store(0)
		})
	}
}
