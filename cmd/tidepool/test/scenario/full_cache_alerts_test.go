package scenario

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

func TestAlertsOnAFullCache(t *testing.T) {
	testenv.Extended(t)
	const samples = int(8 * time.Hour / scrapeInterval)
	healthy := scrapes{series: map[string][]string{}}
	onFullCache(t, "healthy", "admit: {rules: [{on: 'docker.io/library/**', age: 3d}]}", func(t *testing.T, c fullCache) {
		c.keepListed(c.Publish("team/app", 10, 2)...)
		versions := c.Publish(repo, 2, 1)
		c.useRegularly(versions[0])
		time.Sleep(3 * day)
		c.Origin.Tag(repo, versions[0].Tag, versions[1].Top.Digest) // its update waits in quarantine
		for range samples {
			c.Pull(versions[0])
			builds := c.Publish("team/ci", 3, 2)
			c.Pull(builds...)
			c.Origin.Untag(builds[0].Repo, builds[0].Tag)
			time.Sleep(scrapeInterval)
			c.TryPull(builds[0])
			healthy.take(c.pool)
		}
		if s := c.store.Stats(); s.HeldTags == 0 || len(c.vanished()) == 0 {
			t.Errorf("want a quarantined update and deleted builds, got %d and %d", s.HeldTags, len(c.vanished()))
		}
	})
	healthy.haveFired(t)

	small := scrapes{series: map[string][]string{}}
	onFullCache(t, "too small", "", func(t *testing.T, c fullCache) {
		c.keepListed(c.Publish("team/app", 10, 10)...)
		jobs := c.Publish("team/jobs", 8, 10)
		for i := range samples {
			c.Pull(jobs[i%len(jobs)])
			time.Sleep(scrapeInterval)
			small.take(c.pool)
		}
	})
	small.haveFired(t, "TidepoolEvictsMuch", "TidepoolImagesAtRisk")
}
