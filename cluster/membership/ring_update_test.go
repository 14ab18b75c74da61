package membership

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// TestUpdatedRingEqualsANewOne matters because members that have seen different changes must agree on the owners.
func TestUpdatedRingEqualsANewOne(t *testing.T) {
	random, all, ring := rand.New(rand.NewPCG(1, 2)), map[string]Member{}, &Ring{}
	for step := range 200 {
		for range 1 + random.IntN(4) {
			name := fmt.Sprint("m", random.IntN(12))
			state := []State{Ready, Ready, Draining}[random.IntN(3)]
			all[name] = Member{Name: name, Weight: random.IntN(3), Zone: fmt.Sprint(random.IntN(20) / 19), State: state}
		}
		members := slices.Collect(maps.Values(all))
		if ring = ringAfter(ring, members); !reflect.DeepEqual(ring, NewRing(members)) {
			t.Fatalf("step %d: the ring of %v differs from a new one", step, members)
		}
	}
}

func BenchmarkRingAfterAJoin(b *testing.B) {
	var members []Member
	for n := range 1000 {
		members = append(members, Member{Name: fmt.Sprint("node-", n), State: Ready})
	}
	before := NewRing(members[1:])
	for name, from := range map[string]*Ring{"new": {}, "updated": before} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				ringAfter(from, members)
			}
		})
	}
}
