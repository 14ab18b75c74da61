package health

import (
	"maps"
	"slices"
	"time"
)

// Report is a symptom that one member tells another.
type Report struct {
	Kind    Kind      `json:"kind"`
	Subject string    `json:"subject,omitempty"`
	Detail  string    `json:"detail,omitempty"`
	Remedy  string    `json:"remedy,omitempty"`
	Since   time.Time `json:"since,omitzero"`
}

// Reports returns the critical symptoms among a member's local facts, and those of some further kinds.
func Reports(facts Facts, further ...Kind) (all []Report) {
	for _, s := range find(facts) {
		isCritical := s.kind.Definition().Level == Critical && s.kind != PushesRejected // the others get that with Facts.Shortages
		if isCritical || slices.Contains(further, s.kind) {
			all = append(all, Report{s.kind, s.subject, s.detail, s.remedy, s.since})
		}
	}
	return all
}

// Reporters returns the other members that have reported a symptom.
func (f Facts) Reporters(kind Kind, subject string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f.Reports)), func(member string) bool {
		return !slices.ContainsFunc(f.Reports[member], func(x Report) bool { return x.Kind == kind && x.Subject == subject })
	})
}

// reportsOfOthers adds the symptoms that the other members have reported.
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
