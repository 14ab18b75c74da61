package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// stock is a registry with images, each of which is pulled once through a cluster.
type stock struct {
	*origintest.Origin
	images []*origintest.Image
}

func newStock(n int) *stock {
	s := &stock{Origin: origintest.New()}
	for i := range n {
		s.images = append(s.images, s.PutImage(fmt.Sprintf("library/kept%d", i), "1", origintest.Spec{Seed: uint64(500 + i), Layers: []origintest.Layer{{Size: 300 << 10, Form: origintest.Raw}, {Size: 2 << 20, Form: origintest.Raw}}}))
	}
	return s
}

// pull has every one of some members asked for everything.
func (s *stock) pull(t *testing.T, members []*tidepool) {
	t.Helper()
	var all sync.WaitGroup
	for _, p := range members {
		for i, img := range s.images {
			all.Go(func() {
				base := fmt.Sprintf("http://%s/v2/library/kept%d/", p.addr, i)
				if err := getOnce(base+"manifests/1", img.Top.Content); err != nil {
					t.Error(err)
				}
				for _, b := range img.Blobs {
					if err := getOnce(base+"blobs/"+b.Digest.String(), b.Content); err != nil {
						t.Error(err)
					}
				}
			})
		}
	}
	all.Wait()
}

// once fails where anything was sent more than once, or more often than members that are well have excluded one another.
func (s *stock) once(t *testing.T, when string, well []*tidepool) {
	t.Helper()
	excluded := exclusions(t, well...)
	for _, img := range s.images {
		for _, b := range img.Blobs {
			if n := s.Sent(b.Digest).Most(); n < 1 || n > 1+excluded {
				t.Errorf("%s: %s was sent %d times; excluded: %d", when, b.Digest, n, excluded)
			}
		}
	}
}

// copied returns how many objects p has sent to other members, and how many it stores.
func copied(t *testing.T, p *tidepool) (sent uint64, stored int) {
	t.Helper()
	res, err := http.Get("http://" + p.admin + "/api/v1/status")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	var s struct {
		Cluster struct{ Copies struct{ Given uint64 } }
		Disk    struct{ Entries int }
	}
	must(t, json.NewDecoder(res.Body).Decode(&s))
	return s.Cluster.Copies.Given, s.Disk.Entries
}

// TestClusterCopies: with two copies of everything a member may die without warning, and with one a member may leave in
// good order: nothing is fetched again for that.
func TestClusterCopies(t *testing.T) {
	testenv.NeedsLong(t)
	t.Parallel()
	needs(t)
	t.Run("replicas", func(t *testing.T) {
		t.Parallel()
		s := newStock(8)
		c := gather(t, 3, origintest.Serve(t, s.Origin).URL, "--replicas", "2")
		s.pull(t, c.members)
		eventually(t, "each object has two copies", func() bool {
			const objects = 8 * 4 // a manifest, its config and two layers each
			sent, stored := uint64(0), 0
			for _, p := range c.members {
				n, m := copied(t, p)
				sent, stored = sent+n, stored+m
			}
			return sent >= objects && stored >= 2*objects // an object may be sent twice
		})
		c.members[0].Kill()
		s.pull(t, c.members[1:])
		c.settle(2)
		s.pull(t, c.members[1:])
		s.once(t, "one of three was killed", c.members[1:])
	})
	t.Run("leave", func(t *testing.T) {
		t.Parallel()
		s := newStock(8)
		c := gather(t, 3, origintest.Serve(t, s.Origin).URL)
		s.pull(t, c.members[:1])
		c.members[0].stop(t)
		c.settle(2)
		s.pull(t, c.members[1:])
		s.once(t, "one of three has left", c.members[1:])
	})
}
