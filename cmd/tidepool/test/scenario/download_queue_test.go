package scenario

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// downloadQueue is a fleet whose members download one layer at a time, from a registry at which layers hang until it recovers.
type downloadQueue struct {
	*fleet
	hang   *origintest.Rule
	layers uint64
}

func newDownloadQueue(t *testing.T, members int) *downloadQueue {
	q := &downloadQueue{fleet: startFleet(t, origintest.New(), members, fleetSetup{fetches: 1})}
	img := q.hub.PutImage(repo, "1", origintest.Spec{}) // its manifest shows that the registry is not down
	for _, m := range q.members {
		m.get(manifestPath("1")).brings(t, img.Top.Content)
	}
	q.hang = q.hub.When(origintest.Blob).Hang()
	return q
}

func (q *downloadQueue) newLayer() *origintest.Content {
	q.layers++
	return q.hub.PutBlob(repo, origintest.Synthetic(q.layers, 1000))
}

// request returns the status for a layer, or 0 if the client has given up.
func (q *downloadQueue) request(layer *origintest.Content, patience time.Duration, agent string) int {
	ctx, cancel := context.WithTimeout(q.t.Context(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, q.members[0].url+blobPath(layer.Digest()), nil)
	if err != nil {
		return 0
	}
	req.Header.Set("User-Agent", agent)
	res, err := q.members[0].client.Do(req)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return 0
	}
	return res.StatusCode
}

func (q *downloadQueue) recover() {
	q.hang.Release()
	q.hang.End()
	time.Sleep(time.Minute)
}

func TestAbandonedDownloadsLeaveTheQueue(t *testing.T) {
	testenv.Slow(t)
	for _, members := range []int{1, 3} {
		bubble(t, fmt.Sprint(members, " members"), func(t *testing.T) {
			q := newDownloadQueue(t, members)
			var layers []*origintest.Content
			for range 12 {
				layers = append(layers, q.newLayer())
				q.request(layers[len(layers)-1], time.Second, "docker/28.0")
			}
			time.Sleep(time.Duration(min(members, 2)) * 31 * time.Second) // the owner's reader is another member, which leaves first
			q.recover()
			downloaded := 0
			for _, layer := range layers {
				downloaded += min(1, q.hub.Count(origintest.Of(layer.Digest())))
			}
			if downloaded < 1 || downloaded > members {
				t.Errorf("%d layers were requested from the registry, want only those that had a slot: 1 to %d", downloaded, members)
			}
			if !q.members[0].store.Holds(layers[0].Digest()) && members == 1 {
				t.Error("the download that had a slot was ended, want it to finish without its client")
			}
			q.members[0].get(blobPath(layers[11].Digest())).brings(t, layers[11])
		})
	}
}

func TestClientKeepsItsPlaceInTheDownloadQueue(t *testing.T) {
	for name, client := range map[string]struct {
		patience, pause time.Duration
		agent           string
		firstStatus     int
	}{
		"it waits":                         {time.Hour, 0, "docker/28.0", http.StatusOK},
		"it retries after 408":             {time.Hour, time.Second, "containerd/v2.3.0", http.StatusRequestTimeout},
		"it retries after its own timeout": {5 * time.Second, 29 * time.Second, "docker/28.0", 0},
	} {
		bubble(t, name, func(t *testing.T) {
			q := newDownloadQueue(t, 1)
			q.request(q.newLayer(), time.Second, client.agent) // it takes the slot
			first := q.newLayer()
			second := q.newLayer()
			var clients sync.WaitGroup
			clients.Go(func() {
				status := q.request(first, client.patience, client.agent)
				if status != client.firstStatus {
					t.Errorf("the first attempt got %d, want %d", status, client.firstStatus)
				}
				for tries := 0; status != http.StatusOK && tries < 200; tries++ {
					time.Sleep(client.pause)
					status = q.request(first, client.patience, client.agent)
				}
				if status != http.StatusOK {
					t.Errorf("the last attempt got %d, want the layer", status)
				}
			})
			time.Sleep(time.Second)
			clients.Go(func() { q.members[0].get(blobPath(second.Digest())).brings(t, second) })
			time.Sleep(100 * time.Second)
			q.hub.Forget()
			q.recover()
			clients.Wait()
			if got := q.hub.Requests(origintest.Blob); len(got) != 2 || !origintest.Of(first.Digest()).Matches(&got[0]) {
				t.Errorf("the registry got %v, want %s and then %s", got, first.Digest(), second.Digest())
			}
		})
	}
}
