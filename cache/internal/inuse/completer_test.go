package inuse

import (
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func (m *member) startCompleter(records ...*Record) *completer {
	c := newCompleter(m.inspector, m.recheck, func() {})
	for _, x := range records {
		c.schedule(x)
	}
	c.follow(m.makePlan())
	m.start(c.run)
	return c
}

func TestCompleterFollowsThePlan(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		older := m.registry.publish("older", "1", "older")
		newer := m.registry.publish("newer", "1", "newer")
		m.cache(older.manifest, older.config)
		m.startCompleter(m.use(older), m.use(newer))
		advance(quietTime - time.Second)
		m.wantRequests("while the clients may still pull")
		advance(5 * time.Second)
		m.wantRequests("afterwards", append(newer.parts(), older.layer)...)
		if _, ok := m.rechecked.Load(older.tag); !ok {
			m.Error("the completer has not asked for another check of an image that it has completed")
		}
	})
}

func TestCompleterSparesAFailingRegistry(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		purged := m.registry.publish("purged", "1", "purged")
		app := m.registry.publish("app", "1", "app")
		m.registry.isDown.Store(true)
		c := m.startCompleter(m.use(purged), m.use(app))
		advance(quietTime + firstRetry/2)
		m.wantRequests("in the outage", app.manifest)
		if got, _ := c.taskOf(purged.tag); got.problem.Reason != Unavailable {
			m.Errorf("the skipped image has the problem %+v, want %q", got.problem, Unavailable)
		}
		m.records.amend(m.records.Find(purged.tag), func(next *Record) { next.Ended = m.now() })
		c.follow(m.makePlan())
		if _, ok := c.taskOf(purged.tag); ok {
			m.Error("a purged image still has a task, want none")
		}
		m.registry.isDown.Store(false)
		advance(firstRetry)
		m.wantRequests("after the outage", app.parts()...)
	})
}

func TestFailureOfAnEarlierVersionDoesNotDelayTheNext(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		earlier := m.use(m.registry.publish("app", "latest", "1"))
		next := m.registry.publish("app", "latest", "2")
		c := m.startCompleter(earlier, m.use(next))
		c.finish(earlier, Problem{Reason: Withdrawn})
		advance(quietTime + 5*time.Second)
		m.wantRequests("after the tag has moved during an attempt", next.parts()...)
	})
}
