package inuse

import (
	"maps"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func TestReporterExplainsIncompleteImages(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		safe := m.registry.publish("safe", "1", "safe")
		limited := m.registry.publish("limited", "1", "limited")
		unnoticed := m.registry.publish("unnoticed", "1", "unnoticed")
		m.cache(append(safe.parts(), limited.manifest, limited.config)...)
		for _, image := range []testImage{safe, limited, unnoticed} {
			m.use(image)
		}
		r := &reporter{inspector: m.inspector, recheck: m.recheck, taskOf: func(name Ref) (task, bool) {
			if name == limited.tag {
				return task{problem: Problem{Reason: RateLimit}}, true
			}
			return task{}, false
		}}
		got, _ := r.report(m.Context(), 0)
		if want := map[Reason]int{RateLimit: 1, Pending: 1}; got.InUse != 3 || got.Safe != 1 || !maps.Equal(got.Reasons, want) {
			m.Errorf("the report is %+v, want one of three images safe, and the reasons %v", got, want)
		}
		if _, ok := m.rechecked.Load(unnoticed.tag); !ok {
			m.Error("the reporter has not asked for a check of an incomplete image without a task")
		}
		m.wantRequests("for a report")
	})
}
