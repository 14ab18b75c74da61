package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// stock is a registry with images, each of which is pulled once through a cluster.
type stock struct {
	*origintest.Origin
	images []*origintest.Image
	budget int // downloads of each blob that the phases so far permit in total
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

// wantDownloads runs a phase of a test, during which the registry must send each blob want times. Each time that one of the
// healthy members excludes another permits one more download, in that phase or a later one.
func (s *stock) wantDownloads(t *testing.T, want int, when string, healthy []*tidepool, phase func()) {
	t.Helper()
	sentBefore := s.downloads()
	alreadyCounted := 0
	if s.budget > 0 {
		alreadyCounted = exclusions(t, healthy...)
	}
	phase()
	excluded := exclusions(t, healthy...) // including earlier ones, which may still be in effect
	s.budget += want + excluded - alreadyCounted
	for digest, total := range s.downloads() {
		if n := total - sentBefore[digest]; n < want || n > want+excluded {
			t.Errorf("%s: %s was sent %d times, want %d; exclusions: %d", when, digest, n, want, excluded)
		} else if total > s.budget {
			t.Errorf("%s: %s was sent %d times in total, want at most %d", when, digest, total, s.budget)
		}
	}
}

// downloads returns how often the registry has sent each blob, by its hexadecimal digest.
func (s *stock) downloads() map[string]int {
	sent := map[string]int{}
	for _, img := range s.images {
		for _, b := range img.Blobs {
			sent[b.Digest.Hex()] = s.Sent(b.Digest).Most()
		}
	}
	return sent
}

// isReplicated reports whether the members have sent their replicas. The totals include local copies and objects that were sent twice, so
// it also looks for each blob on two disks.
func (s *stock) isReplicated(t *testing.T, members []*tidepool) bool {
	t.Helper()
	var sent, stored int
	holders := map[string]int{}
	for _, p := range members {
		n, m := copied(t, p)
		sent += int(n)
		stored += m
		for _, file := range glob(t, filepath.Join(p.data, "store", "blobs", "*", "*", "*")) {
			holders[filepath.Base(file)]++
		}
	}
	for digest := range s.downloads() {
		if holders[digest] < 2 {
			return false
		}
	}
	objects := 4 * len(s.images) // a manifest, its config and two layers each
	return sent >= objects && stored >= 2*objects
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
		s.wantDownloads(t, 1, "the first pull", c.members, func() {
			s.pull(t, c.members)
			eventually(t, "each object has two copies", func() bool { return s.isReplicated(t, c.members) })
		})
		s.wantDownloads(t, 0, "one of three was killed", c.members[1:], func() {
			c.members[0].Kill()
			s.pull(t, c.members[1:])
			c.settle(2)
			s.pull(t, c.members[1:])
		})
	})
	t.Run("leave", func(t *testing.T) {
		t.Parallel()
		s := newStock(8)
		c := gather(t, 3, origintest.Serve(t, s.Origin).URL)
		s.wantDownloads(t, 1, "the first pull", c.members, func() { s.pull(t, c.members[:1]) })
		s.wantDownloads(t, 0, "one of three has left", c.members[1:], func() {
			c.members[0].stop(t)
			c.settle(2)
			s.pull(t, c.members[1:])
		})
	})
}
