package cache

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// TestPassingIsNotSynced checks content that another member stores. It is deleted after its last reader, and is not
// synced to disk before that. If it is to be kept in the meantime, it is committed at once.
func TestPassingIsNotSynced(t *testing.T) {
	for name, size := range map[string]int{"small": 100 << 10, "large": 2 << 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h, files := newFakeRegistry(), &faulty{}
				var done []string
				files.seen = func(a operation) {
					isContent := strings.Contains(a.name, "/blobs/") || strings.Contains(a.name, "/partial/")
					if a.verb == "syncfs" || a.verb == "sync" && isContent || a.verb == "rename" && strings.Contains(a.name, "/blobs/") {
						done = append(done, a.verb)
					}
				}
				c := open(t, h, Options{ScrubRate: -1, FS: files, Keep: func(Ref) disk.Keeping { return disk.Passing }})
				var readers []*Blob
				var refs []Ref
				for seed := range uint64(2) {
					ref := h.addBlob("docker.io", "library/a", randomBytes(seed, size))
					b, err := c.Open(t.Context(), ref, Whole)
					if err != nil {
						t.Fatal(err)
					}
					readers, refs = append(readers, b), append(refs, ref)
				}
				done = nil // a new store has created its own files
				time.Sleep(2 * disk.CheckInterval)
				if len(done) > 0 || !c.Holds(refs[0].Digest) || !c.Holds(refs[1].Digest) {
					t.Errorf("while they are read: %v", done)
				}
				began := time.Now()
				c.Rank(refs[0].Digest, false)
				if err := c.disk.MakeDurable(t.Context(), refs[0].Digest); err != nil || time.Since(began) > time.Second {
					t.Fatalf("after %v: %v", time.Since(began), err)
				}
				// A new directory causes a second rename.
				if once := slices.Compact(done); len(once) != 2 || once[1] != "rename" {
					t.Errorf("one is to stay: %v", done)
				}
				done = nil
				for _, b := range readers {
					_ = b.Close()
				}
				time.Sleep(disk.CheckInterval)
				if len(done) != 0 || !c.Holds(refs[0].Digest) || c.Holds(refs[1].Digest) || c.Stats().DiskBytes != int64(size) {
					t.Errorf("nobody reads: %v, %d bytes in use", done, c.Stats().DiskBytes)
				}
			})
		})
	}
}
