package inuse

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func TestConfirmerAsksOncePerPrivateRepository(t *testing.T) {
	withMember(t, policy.Options{Private: func(string) bool { return true }}, nil, func(m *member) {
		var images []testImage
		for _, version := range []string{"1", "2", "3"} {
			images = append(images, m.registry.publish("app", version, version))
			m.use(images[len(images)-1])
		}
		// The wall clock is moved instead of virtual time, in which the store's housekeeping would run for hours.
		var elapsed atomic.Int64
		m.now = func() time.Time { return time.Now().Add(time.Duration(elapsed.Load())) }
		c := &confirmer{inspector: m.inspector, recheck: m.recheck, queue: newQueue()}
		m.makePlan()
		m.start(c.run)
		after := func(d time.Duration) {
			elapsed.Add(int64(d))
			c.queue.Wake()
			advance(10 * time.Second)
		}
		after(0)
		m.wantRequests("at the start", images[2].manifest)
		after(confirmRepoEvery - time.Hour)
		m.wantRequests("while the confirmation is recent")

		m.registry.isDown.Store(true)
		after(time.Hour)
		m.wantRequests("when the next one is due", images[2].manifest)
		after(0)
		m.wantRequests("just after a failure")

		m.registry.isDown.Store(false)
		m.registry.remove(images[2].manifest)
		advance(firstRetry)
		m.wantRequests("when the newest image was deleted", images[2].manifest, images[1].manifest)
		if age := m.now().Sub(m.records.lastConfirmation(images[0].tag).At); age > firstRetry {
			m.Errorf("the repository's confirmation is %v old, want it renewed by the retry", age)
		}
		if !m.records.Find(images[2].tag).isRetired() {
			m.Error("the deleted image is still active, want it retired")
		}
	})
}
