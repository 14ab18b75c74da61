package inuse

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/internal/policy"
)

func TestImagesLeaveAListOnlyAfterACompleteLookup(t *testing.T) {
	withMember(t, policy.Options{}, nil, func(m *member) {
		k := &listKeeper{m.inspector}
		old := m.registry.publish("app", "1", "1")
		next := m.registry.publish("app", "2", "2")
		m.registry.isDown.Store(true)
		for _, step := range []struct {
			name       string
			image      Ref
			isComplete bool
			hasOld     bool
		}{
			{"the first list", old.manifest, true, true},
			{"an addition", next.manifest, false, true},
			{"a list whose tag cannot be resolved", next.tag, true, true},
			{"a complete list", next.manifest, true, false},
		} {
			k.replace(m.Context(), "production", []ListEntry{{Places: []Ref{step.image}}}, step.isComplete)
			if got := m.records.Find(old.manifest).isOnList(); got != step.hasOld {
				m.Errorf("after %s, the old image is on the list: %t, want %t", step.name, got, step.hasOld)
			}
		}
	})
}
