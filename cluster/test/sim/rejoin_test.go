package sim

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cluster"
)

// TestRepairYieldsToTheBusyHolder restarts a former keeper, which begins its repair before gossip has shown it the other members. Their
// pushes outbid each of its claims, so it has to ask them for the repair as soon as it sees them.
func TestRepairYieldsToTheBusyHolder(t *testing.T) {
	skipIfShort(t)
	scripted(t, 3, 2, func(s script) {
		app := s.pushMany("app", 1)[0]
		order := s.members[0].run.claims.Order(app.ref())
		index := func(name string) int {
			return slices.IndexFunc(s.members, func(m *member) bool { return m.name == name })
		}
		holder, replica, former := index(order[0]), s.members[index(order[1])], s.members[index(order[2])]
		s.must(s.crash(replica, false))
		time.Sleep(2 * notice) // the third member replaces it
		s.must(errors.Join(s.crash(former, false), s.restart(replica)))
		time.Sleep(2 * notice)
		s.must(s.pushTags(s.members[holder].run, app, 1, 200))

		s.must(s.restart(former))
		began := time.Now()
		former.run.told.hear(former.name, map[string]cluster.Member{former.name: former.run.says()}, 0)
		former.run.told.hear(former.name, s.around(former.run), 1100*time.Millisecond)
		time.Sleep(900 * time.Millisecond)
		pushing, stop := context.WithTimeout(s.ctx, 10*time.Second)
		defer stop()
		for pushing.Err() == nil && !former.run.isReady() {
			s.expect(http.StatusCreated, holder, question{action: pushTag, repo: app, image: 1})
		}
		if !former.run.isReady() {
			s.t.Errorf("the restarted member is not ready after %v", time.Since(began))
		}
	})
}
