package health

import (
	"maps"
	"slices"
	"time"
)

// Report is a critical symptom that one member tells another.
type Report struct {
	Kind    Kind      `json:"kind"`
	Subject string    `json:"subject,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Remedy  string    `json:"remedy,omitempty"`
	Since   time.Time `json:"since,omitzero"`
}

// Reports returns the critical symptoms among a member's local facts.
func Reports(facts Facts) (all []Report) {
	for _, s := range find(facts) {
		if s.kind.Definition().Level == Critical && s.kind != PushesRejected { // the others get that with Facts.Shortages
			all = append(all, Report{s.kind, s.subject, s.detail, s.remedy, s.since})
		}
	}
	return all
}

// reportsOfOthers adds the critical symptoms of the other members.
func (f *finder) reportsOfOthers() {
	for _, member := range slices.Sorted(maps.Keys(f.Reports)) {
		for _, x := range f.Reports[member] {
			if x.Kind.rank() < 0 { // only a later version knows it
				x.Kind, x.Subject = CheckFailed, string(x.Kind)
			}
			f.symptoms = append(f.symptoms,
				symptom{kind: x.Kind, subject: x.Subject, detail: x.Detail, since: x.Since, remedy: x.Remedy, seenBy: member})
		}
	}
}
