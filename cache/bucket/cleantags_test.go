package bucket

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/hosted"
)

// keepsOne is a cache whose rule keeps the newest tag.
type keepsOne struct{ hosted.Local }

func (keepsOne) PushRule(content.Ref) hosted.PushRule  { return hosted.PushRule{Newest: 1} }
func (keepsOne) KeepsReplaced() bool                   { return false }
func (keepsOne) UnusedFor(hosted.Unused) time.Duration { return time.Hour }

func TestTagDeletedDuringACleanUpDisplacesNoOther(t *testing.T) {
	b := New(Options{Objects: newFake()})
	defer b.Close()
	listing := newContents(content.Ref{Registry: "apps.test", Repo: "app", Kind: content.KindManifest})
	pushed := time.Now().Add(-time.Hour)
	record, _ := json.Marshal(tagRecord{Digest: content.Sum(nil), At: pushed})
	for name, data := range map[string][]byte{"kept": record, "deleted": nil} {
		listing.tags[name] = Object{Size: int64(len(record)), Since: pushed}
		if err := b.write(t.Context(), b.repo(listing.Ref).tags()+name, data, Writing{}); err != nil {
			t.Fatal(err)
		}
	}
	c := &cleaner{Bucket: b, local: keepsOne{}, now: time.Now()}
	if expired, _, err := c.expiredTags(t.Context(), listing); err != nil || len(expired) > 0 {
		t.Errorf("%d tags expire (%v), want none: only one is left", len(expired), err)
	}
}
