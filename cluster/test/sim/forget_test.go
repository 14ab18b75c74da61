package sim

import (
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// TestClaimDoesNotWaitForFormerReplica stops the holder of a large repository while a former replica is still removing its files.
func TestClaimDoesNotWaitForFormerReplica(t *testing.T) {
	testenv.Extended(t)
	skipIfShort(t)
	const tags = 500
	scripted(t, 2, 2, func(s script) {
		app := s.pushMany("app", 1)[0]
		s.must(s.pushTags(s.members[0].run, app, 1, tags))
		former := slices.Clone(s.members)
		for _, m := range former {
			m.disk.perRemoval.Store(int64(10 * time.Millisecond))
		}
		s.must(s.join(4))
		hasBegun := func(m *member) bool { left, _ := m.run.store.TagsAfter(app.ref(), "", -1); return len(left) < tags }
		for deadline := time.Now().Add(5 * time.Minute); !slices.ContainsFunc(former, hasBegun); time.Sleep(200 * time.Millisecond) {
			if time.Now().After(deadline) {
				s.t.Fatal("the repository has not moved")
			}
		}
		order := s.members[0].run.claims.Order(app.ref())
		index := func(name string) int {
			return slices.IndexFunc(s.members, func(m *member) bool { return m.name == name })
		}
		s.asking.Go(func() {
			if err := s.leave(s.members[index(order[0])]); err != nil {
				s.t.Error(err)
			}
		})
		for range 20 {
			// A push that is forwarded to the holder just as it exits is rejected with 429, and clients retry it.
			began, status := time.Now(), http.StatusTooManyRequests
			for status == http.StatusTooManyRequests && time.Since(began) <= 2*time.Second {
				status = s.do(index(order[1]), question{action: pushTag, repo: app, image: 1}).Code
			}
			if waited := time.Since(began); status != http.StatusCreated || waited > 2*time.Second {
				s.t.Errorf("a push got %d after %v, want 201 within 2 s", status, waited)
			}
			time.Sleep(200 * time.Millisecond)
		}
		s.asking.Wait()
	})
}
