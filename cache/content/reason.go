package content

import "time"

// Reason says why a tag does not simply give what its registry names. It is not changed once it is shared.
type Reason struct {
	Cause  Cause     `json:"cause"`
	Newest Digest    `json:"newest,omitzero"`  // which the registry names, if the tag gives an earlier one
	Time   time.Time `json:"time,omitzero"`    // see the causes
	Detail string    `json:"detail,omitempty"` // an operator's text

	// These are about the image that is served. A Reason that has only them has no Cause.
	Rejected string `json:"rejected,omitempty"` // a scanner's report that rejects it
	Early    bool   `json:"early,omitempty"`    // a rule's age would hold it back if the tag had an older image; only dry runs tell
}

// Cause is the kind of a Reason.
type Cause string

// The causes.
const (
	NewerWaits       Cause = "waits"       // until Time; zero: until it is admitted
	NewerRecalled    Cause = "recalled"    // because of Detail
	NewerUnsigned    Cause = "unsigned"    // it is admitted, but lacks the signature that a rule requires
	NewerUnavailable Cause = "unavailable" // it is not stored completely, and its registry does not supply it
	TagDeleted       Cause = "deleted"     // at its registry, as is known since Time; zero: since now
	TagRefused       Cause = "refused"     // the same, but the registry says it by a refusal, as Docker Hub does
	TagSetHere       Cause = "set"         // by a push or by an operator
)

// IsVanished reports whether r says that the registry does not have the tag any more.
func (r *Reason) IsVanished() bool { return r.Is(TagDeleted) || r.Is(TagRefused) }

// Is reports whether r has a cause. A nil Reason has none.
func (r *Reason) Is(c Cause) bool { return r != nil && r.Cause == c }
