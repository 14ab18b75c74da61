package upstream

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
)

func left(n int) http.Header {
	return http.Header{"Ratelimit-Limit": {"10;w=21600"}, "Ratelimit-Remaining": {fmt.Sprint(n)}}
}

// TestPullLimitOfManyAtOnce checks that no more pulls are thought to be left than there are, and in the end as many,
// whatever the order in which the registry counts them and in which its answers come.
func TestPullLimitOfManyAtOnce(t *testing.T) {
	orders := [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}}
	h, err := New([]Config{{Name: "reg.test"}}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for _, counted := range orders {
		for _, answered := range orders {
			g := &h.configured["reg.test"].endpoints[0].gate
			g.pulls = pulls{}
			b := &g.pulls
			reserve := func() *visit {
				p, err := g.enter(t.Context(), entry{kind: withLogin, pull: true})
				if err != nil {
					t.Fatal(err)
				}
				return p
			}
			pulls := []*visit{reserve(), reserve(), reserve()}
			for n, i := range answered {
				b.note("", pulls[i].number, left(9-slices.Index(counted, i)), true)
				if got := b.all[""].left(); got > 7 || n == 2 && got != 7 {
					t.Errorf("counted %v, answered %v: %d left after %d answers, 7 are", counted, answered, got, n+1)
				}
				pulls[i].leave(nil)
			}
			lost := reserve()
			lost.isDoubtful = true
			lost.leave(nil)
			if got := b.all[""].left(); got != 6 {
				t.Errorf("%d left after a pull without an answer", got)
			}
			b.note("", 0, left(10), false) // a HEAD, hours later: what was counted is forgotten
			if got := b.all[""].left(); got != 10 {
				t.Errorf("%d left in a new window", got)
			}
		}
	}
}
