package relay

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func name(i int) string { return fmt.Sprintf("m%d", i) }

// check follows both stripes of all members back to the origin. It returns the largest number of hops, and the largest
// number of stripes that a member sends.
func check(t *testing.T, l *List) (depth, sends int) {
	t.Helper()
	sent := map[string]int{}
	for m := range l.members {
		for stripe := range Stripes {
			sent[l.Sources(m)[stripe]]++
			hops := 0
			for at := m; at != l.Origin; at = l.Sources(at)[stripe] {
				if hops++; hops > l.Len() {
					t.Fatalf("%d members: %s gets the stripe %d in a circle", l.Len(), m, stripe)
				}
			}
			depth = max(depth, hops)
		}
	}
	for _, n := range sent {
		sends = max(sends, n)
	}
	return depth, sends
}

func TestEachMemberSendsTheBlobOnce(t *testing.T) {
	l := &List{Origin: "owner"}
	for n := 1; n <= 300; n++ {
		l.Join(name(n), "")
		depth, sends := check(t, l)
		if most := bits.Len(uint(n)) + 1; depth > most {
			t.Errorf("%d members: %d hops, expected at most %d", n, depth, most)
		}
		if sends > Stripes+n%2 { // the last one of an odd number has no partner yet
			t.Errorf("%d members: one sends %d stripes", n, sends)
		}
	}
}

func TestNewMemberMovesAtMostTwo(t *testing.T) {
	l := &List{Origin: "owner"}
	before := map[string][Stripes]string{}
	for n := range 200 {
		l.Join(name(n), "")
		moved := 0
		for m, was := range before {
			if l.Sources(m) != was {
				moved++
			}
		}
		if moved > 2 {
			t.Errorf("member %d: %d others have new sources", n, moved)
		}
		for m := range l.members {
			before[m] = l.Sources(m)
		}
	}
}

func TestMembersLeaveInAnyOrder(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	l := &List{Origin: "owner", Near: "a"}
	for range 2000 {
		m := name(r.IntN(80))
		switch r.IntN(5) {
		case 0, 1:
			l.Leave(m)
		case 2:
			switch r.IntN(20) {
			case 0, 1:
				l.SetApart(m)
			case 2:
				l.Leave(l.Origin)
			}
		default:
			l.Join(m, string(rune('a'+r.IntN(3))))
		}
		check(t, l)
	}
	for i := range 80 {
		l.Leave(name(i))
	}
	if l.Len() > 0 || len(l.groups) > 0 {
		t.Errorf("%d members and %d groups are left", l.Len(), len(l.groups))
	}
}

func TestOneTransferAcrossEachBorder(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	near := func(m string) string {
		if m == "owner" {
			return "site 2"
		}
		var i int
		_, _ = fmt.Sscanf(m, "m%d", &i)
		return fmt.Sprintf("site %d", i%4)
	}
	l := &List{Origin: "owner", Near: near("owner")}
	for _, i := range r.Perm(200) {
		l.Join(name(i), near(name(i)))
	}
	crossed := 0
	for m := range l.members {
		for _, from := range l.Sources(m) {
			if near(from) != near(m) {
				crossed++
			}
		}
	}
	if crossed != 3*Stripes {
		t.Errorf("%d stripes cross a border to 3 other sites, expected %d", crossed, 3*Stripes)
	}
	if _, sends := check(t, l); sends > Stripes {
		t.Errorf("a member sends %d stripes", sends)
	}
	l.Leave(l.Origin)
	if first := l.groups[0].near; first != near(l.Origin) || first != l.Near {
		t.Errorf("the first group is at %s, the new origin at %s", first, near(l.Origin))
	}
}

func TestNobodySendsMoreThanOneCopyInGroupsOfAnySize(t *testing.T) {
	const largest = 12
	for sizes := range largest * largest * largest {
		l := &List{Origin: "owner", Near: "0"}
		inZone := []int{sizes % largest, sizes / largest % largest, sizes / largest / largest}
		for zone, members := range inZone {
			for range members {
				m := name(l.Len())
				l.Join(m, fmt.Sprint(zone))
				l.Report(m, [Stripes]int64{}, time.Unix(1, 0))
			}
		}
		if _, sends := check(t, l); sends > Stripes {
			t.Fatalf("with groups of %v, a member sends %d stripes", inZone, sends)
		}
	}
}

// speeds has 20 members report what they get, 10 MB/s unless slow returns true for one stripe of a member. It returns those
// that pass nothing on afterwards.
func speeds(l *List, slow func(m string, stripe int) bool) (apart []string) {
	now, got := time.Unix(0, 0), map[string][Stripes]int64{}
	for range 10 {
		now = now.Add(time.Second)
		for i := range 20 {
			all := got[name(i)]
			for stripe := range all {
				all[stripe] += 5 << 20
				if slow(name(i), stripe) {
					all[stripe] -= 9 << 19
				}
			}
			got[name(i)] = all
			l.Report(name(i), all, now)
		}
	}
	for _, m := range l.groups[0].apart {
		apart = append(apart, m.name)
	}
	return apart
}

func TestSlowMembersPassNothingOn(t *testing.T) {
	for _, x := range []struct {
		name string
		slow func(l *List, m string, stripe int) bool
	}{
		{"none", func(*List, string, int) bool { return false }},
		{"sends slowly", func(l *List, m string, stripe int) bool { return l.Sources(m)[stripe] == "m4" }},
		{"receives slowly", func(_ *List, m string, _ int) bool { return m == "m4" }},
		{"receives one stripe slowly", func(_ *List, m string, stripe int) bool { return m == "m4" && stripe == 0 }},
	} {
		l := &List{Origin: "owner"}
		for i := range 20 {
			l.Join(name(i), "")
		}
		apart := speeds(l, func(m string, stripe int) bool { return x.slow(l, m, stripe) })
		if x.name == "none" && len(apart) > 0 || x.name != "none" && !slices.Equal(apart, []string{"m4"}) {
			t.Errorf("%s: %q pass nothing on", x.name, apart)
		}
		for m := range l.members {
			if from := l.Sources(m); slices.Contains(apart, from[0]) || slices.Contains(apart, from[1]) {
				t.Errorf("%s: %s gets its stripes from %q", x.name, m, from)
			}
		}
	}
}
