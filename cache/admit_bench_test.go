package cache

import (
	"fmt"
	"testing"
	"time"
)

// BenchmarkRule pulls stored manifests without a rule and with one, in a repository with 10,000 tags: the same one again, and many others.
func BenchmarkRule(b *testing.B) {
	const stored = 2000
	for _, hasRule := range []bool{false, true} {
		registry, o := newFakeRegistry(), Options{ScrubRate: -1}
		if hasRule {
			rule := &AdmitRule{Name: "a", Age: 3 * day}
			o.Admit = func(Ref) *AdmitRule { return rule }
		}
		c := open(b, registry, o)
		var tags []Ref
		for i := range 10_000 {
			name := fmt.Sprint(i)
			if i < stored {
				tags = append(tags, registry.addTag("docker.io", "library/a", name, manifestOf(i)))
			}
			if hasRule {
				c.AddAdmissions(AdmissionRecord{Registry: "docker.io", Repo: "library/a", Tag: name,
					Periods: []AdmissionPeriod{{Digest: Sum(manifestOf(i)), First: time.Now().Add(-30 * day), Last: time.Now()}}})
			}
		}
		get := func(b *testing.B, ref Ref) {
			blob, err := c.Open(b.Context(), ref, Whole)
			if err != nil {
				b.Fatal(err)
			}
			_ = blob.Close()
		}
		for _, tag := range tags {
			get(b, tag)
		}
		run := func(name string, ref func(i int) Ref) {
			b.Run(fmt.Sprintf("%s/rule=%t", name, hasRule), func(b *testing.B) {
				for i := 0; b.Loop(); i++ {
					get(b, ref(i%stored))
				}
			})
		}
		run("same digest", func(int) Ref { return tags[0].At(Sum(manifestOf(0))) })
		run("same tag", func(int) Ref { return tags[0] })
		digests := make([]Ref, stored)
		for i := range digests {
			digests[i] = tags[i].At(Sum(manifestOf(i)))
		}
		run("other digests", func(i int) Ref { return digests[i] })
		run("other tags", func(i int) Ref { return tags[i] })
		closeCache(b, c)
	}
}
