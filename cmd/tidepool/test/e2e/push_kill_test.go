package e2e

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestPushSurvivesKill kills tidepool again and again while two clients push. Each image whose push has ended well must be there
// whole afterwards.
func TestPushSurvivesKill(t *testing.T) {
	testenv.NeedsLong(t) // TestPushesAmongDeaths runs by default
	t.Parallel()
	pool := serve(t, "--hosted", hosted)
	at := func(tag string) string { return pool.addr + "/" + hosted + "/app:" + tag }
	var mu sync.Mutex
	done := map[string]string{} // digests by tag
	k := &kitchen{t: t, repo: "app", seed: 41 << 32}
	once := remote.WithRetryBackoff(remote.Backoff{Duration: time.Millisecond, Steps: 1})
	for round := range 5 {
		var clients sync.WaitGroup
		enough := len(done) + 2 + rand.IntN(10)
		for client := range 2 {
			img := k.oci(own(), types.OCILayer, 2, 200<<10)
			clients.Go(func() {
				for i := 0; ; i++ {
					tag := fmt.Sprintf("%d-%d-%d", round, client, i)
					to, err := name.NewTag(at(tag), name.Insecure)
					must(t, err)
					if remote.Write(to, img, once) != nil {
						return // it was killed
					}
					digest, _ := img.Digest()
					mu.Lock()
					done[tag] = digest.String()
					mu.Unlock()
				}
			})
		}
		eventually(t, "some more images are pushed", func() bool { // it polls, so the kill comes at any moment of a push
			mu.Lock()
			defer mu.Unlock()
			return len(done) >= enough
		})
		pool.Kill()
		clients.Wait()
		pool.restart()
	}
	for tag, digest := range done {
		pushed(t, at(tag), digest)
	}
	t.Logf("%d images", len(done))
}
