package cache

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
	"github.com/tidepool-oci/tidepool/cache/internal/store"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// memberCache is the cache of a cluster member. keeping is used for the next content that it fetches.
type memberCache struct {
	*Cache
	h       *fakeRegistry
	keeping disk.Keeping
	seed    uint64
	landed  func(Ref, Desc, disk.Keeping) // optional
}

const (
	memoryBudget = 2 << 20
	blobSize     = 4<<10 - store.EntryOverhead // with this overhead it uses 4 KiB
)

func newMemberCache(t *testing.T) *memberCache {
	s := &memberCache{h: newFakeRegistry()}
	s.Cache = open(t, s.h, Options{
		ScrubRate: -1, Memory: memoryBudget, Keep: func(Ref) disk.Keeping { return s.keeping },
		Landed: func(ref Ref, d Desc, k disk.Keeping) {
			if s.landed != nil {
				s.landed(ref, d, k)
			}
		},
	})
	return s
}

// fetch adds n new small blobs to the memory tier and requests each of them several times.
func (s *memberCache) fetch(t *testing.T, k disk.Keeping, n, often int) (refs []Ref) {
	t.Helper()
	s.keeping = k
	for range n {
		s.seed++
		b := randomBytes(s.seed, blobSize)
		ref := s.h.addBlob("docker.io", "library/a", b)
		for range often {
			if err := read(t.Context(), s.Cache, ref, 0, -1, b); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		refs = append(refs, ref)
	}
	return refs
}

// inMemory returns how many of refs are in memory, after all changes were applied.
func (s *memberCache) inMemory(refs []Ref) (n int) {
	s.store.Memory.Wait()
	for _, ref := range refs {
		if _, ok := s.store.Memory.Get(ref.Digest); ok {
			n++
		}
	}
	return n
}

// TestCopiesShareTheMemory checks that copies have no fixed share of the memory, and that a purge removes them.
func TestCopiesShareTheMemory(t *testing.T) {
	testenv.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		s := newMemberCache(t)
		all := append(s.fetch(t, disk.Kept, 100, 2), s.fetch(t, disk.HotCopy, 300, 2)...) // there is space for 512
		if n := s.inMemory(all); n != len(all) || s.Stats().MemoryBytes != int64(n)*(4<<10) {
			t.Errorf("%d blobs with %d bytes are in memory, want all %d", n, s.Stats().MemoryBytes, len(all))
		}
		for _, ref := range all {
			if _, err := s.Purge(t.Context(), ref, s.o.Now(), false); err != nil {
				t.Fatal(err)
			}
		}
		if n := s.inMemory(all); n != 0 {
			t.Errorf("%d are in memory after a purge", n)
		}
	})
}

func TestMemoryBudget(t *testing.T) {
	for budget, want := range map[int64]int64{memoryBudget: memoryBudget, 0: defaultMemory, 1: 1} {
		c := open(t, newFakeRegistry(), Options{Memory: budget})
		if got := c.store.Memory.Budget(); got != want {
			t.Errorf("a budget of %d gives %d bytes, want %d", budget, got, want)
		}
	}
}

// TestPassingInMemory checks that Passing manifests stay in memory, where their only copy is, and that Passing blobs do
// not.
func TestPassingInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newMemberCache(t)
		s.keeping = disk.Passing
		data := randomBytes(1, blobSize)
		blob := s.h.addBlob("docker.io", "library/a", data)
		image := imageOf("1", blob)
		ref := s.h.addTag("docker.io", "library/a", "1", image).At(Sum(image))
		if err := read(t.Context(), s.Cache, ref, 0, -1, image); err != nil {
			t.Fatal(err)
		}
		first, err := s.Open(t.Context(), blob, Whole)
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // it is stored and has a reader
		if err := read(t.Context(), s.Cache, blob, 0, -1, data); err != nil {
			t.Fatal(err)
		}
		if err := first.SendRange(t.Context(), io.Discard, 0, -1); err != nil {
			t.Fatal(err)
		}
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		if s.inMemory([]Ref{blob}) != 0 || s.Holds(blob.Digest) {
			t.Error("a blob that passed is still here")
		}
		if s.inMemory([]Ref{ref}) != 1 || s.Holds(ref.Digest) {
			t.Error("a manifest that passed is not in memory alone")
		}

		s.keeping = disk.Kept // the members of the cluster have changed
		time.Sleep(time.Second)
		if err := read(t.Context(), s.Cache, ref, 0, -1, image); err != nil || !s.Holds(ref.Digest) {
			t.Errorf("%v; a manifest that is this member's now is on disk: %t", err, s.Holds(ref.Digest))
		}
		if gets, _ := s.h.requestCounts(); gets != 2 {
			t.Errorf("%d questions, want one for each", gets)
		}
	})
}
