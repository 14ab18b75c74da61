package images

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestPullersForgetWhoPulledLongestAgo(t *testing.T) {
	pullers := newRecentPullers()
	image := pulledImage{"docker.io", "library/app", "sha256:1"}
	at := time.Unix(0, 0)
	pull := func(client string) {
		at = at.Add(time.Second)
		pullers.add(image, client, "", at)
	}
	for i := range maxPullers {
		pull(strconv.Itoa(i))
	}
	pull("0")
	pull("new")
	got := pullers.of(image)
	has := func(client string, requests int) bool {
		return slices.ContainsFunc(got, func(p puller) bool { return p.Client == client && p.Requests == requests })
	}
	if len(got) != maxPullers || has("1", 1) {
		t.Errorf("got %v, want %d clients without client 1", got, maxPullers)
	}
	if !has("0", 2) || !has("new", 1) {
		t.Errorf("got %v, want two requests by client 0 and one by the new client", got)
	}
}
