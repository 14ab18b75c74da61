package cache

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/internal/admission"
	"github.com/tidepool-oci/tidepool/cache/internal/cleanup"
	"github.com/tidepool-oci/tidepool/cache/internal/disk"
)

// churn is a cache through which images pass.
type churn struct {
	*Cache
	t        *testing.T
	registry *fakeRegistry
	builds   int
}

// build is an image with one layer.
type build struct {
	tag, layer Ref
	digest     Digest
}

var shortHistory = cleanup.HistoryLimits{Tags: 6, Permissions: 12}

func newChurn(t *testing.T, o Options) *churn {
	o.Dir = t.TempDir()
	o.ScrubRate = -1
	o.FS = steadyDisk{}
	x := &churn{t: t, registry: newFakeRegistry()}
	x.Cache = mustOpen(t, x.registry, o)
	t.Cleanup(func() { mustClose(t, x.Cache) })
	return x
}

func ageRule(rule admission.Rule) func(Ref) *AdmitRule {
	one := &AdmitRule{Rule: rule}
	return func(Ref) *AdmitRule { return one }
}

func (x *churn) publish(repo, tag string) build {
	x.builds++
	layer := x.registry.addBlob("r.test", repo, fmt.Appendf(nil, "%8d", x.builds))
	text := fmt.Appendf(nil, `{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","layers":[{"digest":%q,"size":8}]}`,
		layer.Digest)
	x.registry.set(func(r *fakeRegistry) {
		r.lists[layer.Referrers(Sum(text))] = []byte(`{"schemaVersion":2,"manifests":[]}`)
	})
	return build{x.registry.addTag("r.test", repo, tag, text), layer, Sum(text)}
}

func (x *churn) pull(b build) build {
	x.t.Helper()
	for _, ref := range []Ref{b.tag, b.tag.Referrers(b.digest), b.layer} {
		blob, err := x.Open(x.t.Context(), ref, Whole)
		if err == nil {
			err = errors.Join(blob.Prove(x.t.Context()), blob.Close())
		}
		if err != nil {
			x.t.Fatal(err)
		}
	}
	x.MarkPulled(b.tag)
	x.RecordPull(b.tag, Pull{At: time.Now()})
	time.Sleep(20 * time.Second)
	return b
}

func (x *churn) evict(digests ...Digest) {
	for _, d := range digests {
		x.disk.Remove(disk.Key{Digest: d})
		x.store.Memory.Drop(d)
	}
}

// passOneOffs pulls and evicts n images, prunes, and returns the number of records that remain.
func (x *churn) passOneOffs(n int) (records int) {
	for range n {
		b := x.pull(x.publish("ci", fmt.Sprint(x.builds)))
		x.evict(b.digest, b.layer.Digest)
	}
	x.cleanup.Prune(x.t.Context(), shortHistory)
	x.store.Metadata.Scan("", func(string, []byte) bool { records++; return true })
	return records
}

func TestMetadataDoesNotGrowWithEvictedOneOffs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newChurn(t, Options{TagRule: func(tag Ref) PushRule { return map[string]PushRule{"retained": {Keep: day}}[tag.Repo] }})
		stored := x.pull(x.publish("stored", "1"))
		retained := x.pull(x.publish("retained", "1"))
		x.evict(retained.digest)
		few := x.passOneOffs(10)
		if many := x.passOneOffs(30); many != few {
			t.Errorf("%d records after 40 one-offs, want %d as after 10", many, few)
		}
		if x.Pulled(stored.tag).IsZero() || x.Pulled(retained.tag).IsZero() {
			t.Error("the last pull of a stored tag, or of one with a retention rule, was forgotten")
		}
		x.registry.set(func(r *fakeRegistry) { r.down = true })
		x.pull(stored)
	})
}

func TestEvictionForgetsNoDecision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rule := ageRule(admission.Rule{Age: 3 * day})
		x := newChurn(t, Options{
			Admit: func(repo Ref) *AdmitRule { return map[string]*AdmitRule{"ruled": rule(repo)}[repo.Repo] },
			Aging: func(tag Ref) Aging {
				return Aging{Fresh: map[string]time.Duration{"frozen": Forever}[tag.Repo], Stale: Forever}
			},
		})
		images := map[string]build{}
		for _, repo := range []string{"denied", "deleted", "ruled", "frozen"} {
			images[repo] = x.pull(x.publish(repo, "1"))
		}
		firstSeen := x.AdmissionOf(images["ruled"].tag).Periods[0].First
		refusals := map[string]error{"denied": ErrDenied, "deleted": ErrNotFound}
		wantRefusals := func(when string) {
			for repo, want := range refusals {
				if _, err := x.Stat(t.Context(), images[repo].tag); !errors.Is(err, want) {
					t.Errorf("%s, the %s image gets %v, want %v", when, repo, err, want)
				}
			}
		}
		x.registry.set(func(r *fakeRegistry) { r.head = func(q request) error { return refusals[q.ref.Repo] } })
		wantRefusals("at first")
		for _, b := range images {
			x.evict(b.digest, b.layer.Digest)
		}
		x.passOneOffs(10)
		restart := func(after time.Duration) {
			mustClose(t, x.Cache)
			time.Sleep(after)
			x.Cache = mustOpen(t, x.registry, x.o)
			time.Sleep(2 * time.Hour)
		}
		x.registry.set(func(r *fakeRegistry) { r.head = func(request) error { return ErrUnavailable } })
		restart(day)
		wantRefusals("in an outage after the eviction")

		x.registry.set(func(r *fakeRegistry) { r.head = nil })
		x.publish("frozen", "1")
		restart(cleanup.RecordTTL)
		if found, err := x.Stat(t.Context(), images["frozen"].tag); found.Digest != images["frozen"].digest {
			t.Errorf("the frozen tag resolves to %v (%v), want its first digest", found.Digest, err)
		}
		if periods := x.AdmissionOf(images["ruled"].tag).Periods; len(periods) != 1 || !periods[0].First.Equal(firstSeen) {
			t.Errorf("the periods are %v, want one since %v", periods, firstSeen)
		}
	})
}

func TestAgeRulesDoNotFollowEvictedOneOffs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newChurn(t, Options{Admit: ageRule(admission.Rule{Age: 3 * day, RefuseNewTags: true})})
		regular := x.pull(x.publish("regular", "1"))
		time.Sleep(day)
		x.evict(x.pull(regular).digest)
		x.pull(x.publish("stored", "1"))
		x.evict(x.pull(x.publish("evicted", "1")).digest)
		x.evict(x.pull(x.publish("layer-evicted", "1")).layer.Digest)
		gets, heads := x.registry.requestCounts()
		time.Sleep(14 * time.Hour)
		asked := map[string]bool{}
		x.registry.set(func(r *fakeRegistry) {
			for _, q := range slices.Concat(r.opens[gets:], r.heads[heads:]) {
				asked[q.ref.Repo] = true
			}
		})
		if len(asked) != 2 || !asked["regular"] || !asked["stored"] {
			t.Errorf("background requests went to %v, want only regular and stored", asked)
		}
	})
}

func TestAnEvictedOneOffLeavesQuarantineWithoutARequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newChurn(t, Options{Admit: ageRule(admission.Rule{Age: day, Refuse: true})})
		b := x.publish("ci", "1")
		if _, err := x.Stat(t.Context(), b.tag); !errors.Is(err, content.ErrNew) {
			t.Fatalf("%v, want a quarantine", err)
		}
		x.evict(b.digest)
		for _, want := range []int{1, 0} {
			time.Sleep(13 * time.Hour)
			if held := x.HeldTags(); len(held) != want {
				t.Errorf("quarantined: %v, want %d tags", held, want)
			}
		}
		x.pull(b)
	})
}
