package scenario

import (
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// withBucket returns a plan whose server keeps its lists in a bucket.
func withBucket(storage *deployed.MemoryBucket, p plan) plan {
	p.features = []feature.New{storage.Feature}
	return p
}

// TestRecallsInBucket checks that tidepools with the same bucket refuse the same images, and that a recall is not lost if the bucket
// cannot be used for a time.
func TestRecallsInBucket(t *testing.T) {
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		one, two := o.PutImage(repo, "1", origintest.Spec{}), o.PutImage(repo, "2", origintest.Spec{Seed: 1})
		storage := new(deployed.MemoryBucket)
		a, b := inBubble(t, o, withBucket(storage, plan{})), inBubble(t, o, withBucket(storage, plan{}))
		for _, w := range []*pool{a, b} {
			w.pulls("1", one)
			w.pulls("2", two)
		}
		if doc := a.recall("app", one.Top.Digest.String(), ""); len(doc.Silent) > 0 {
			t.Errorf("%+v", doc)
		}
		time.Sleep(time.Minute + time.Second)
		b.isRecalled(t, digestPath(one.Top.Digest), blobPath(one.Blobs[0].Digest))

		storage.IsDown.Store(true)
		if doc := b.recall("app", two.Top.Digest.String(), ""); !slices.Equal(doc.Silent, []string{"the bucket"}) {
			t.Errorf("%+v", doc)
		}
		b.isRecalled(t, digestPath(two.Top.Digest))
		storage.IsDown.Store(false)
		time.Sleep(2*time.Minute + time.Second)
		a.isRecalled(t, digestPath(two.Top.Digest))

		a.recall("app", one.Top.Digest.String(), `,"undo":true`)
		time.Sleep(time.Minute + time.Second)
		b.pulls("1", one)

		fresh := inBubble(t, o, withBucket(storage, plan{}))
		fresh.isRecalled(t, digestPath(two.Top.Digest))
		fresh.pulls("1", one)

		storage.IsDown.Store(true)
		late := inBubble(t, o, withBucket(storage, plan{}))
		storage.IsDown.Store(false)
		time.Sleep(10 * time.Second)
		late.isRecalled(t, digestPath(two.Top.Digest))
	})
}

// TestAdmissionsInBucket checks that tidepools with the same bucket know since when images are known, and a new one too.
func TestAdmissionsInBucket(t *testing.T) {
	testenv.Slow(t)
	bubble(t, "", func(t *testing.T) {
		o := origintest.New()
		old := o.PutImage(repo, "1", origintest.Spec{})
		storage := new(deployed.MemoryBucket)
		start := func() *pool {
			return inBubble(t, o, withBucket(storage, plan{file: "admit: {rules: [{on: 'docker.io/**', age: 3d}]}"}))
		}
		a, b := start(), start()
		a.pulls("1", old)
		time.Sleep(4 * day)
		next := o.PutImage(repo, "1", origintest.Spec{Seed: 1})
		time.Sleep(time.Hour)
		for _, w := range []*pool{a, b, start()} {
			w.pulls("1", old)
			w.isRefused(t, "new here", digestPath(next.Top.Digest))
		}
		time.Sleep(time.Hour)
		objects, puts, err := storage.Counts()
		orFatal(t, err)
		time.Sleep(5 * time.Hour)
		if _, later, _ := storage.Counts(); objects != 1 || later != puts {
			t.Errorf("%d objects, written %d times without a change; want one object and no write", objects, later-puts)
		}
	})
}
