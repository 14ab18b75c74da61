// Package chain defines the headers that a site and its central cache exchange. docs/reference-behavior.md describes the protocol.
package chain

const (
	// ScopeHeader has the Scope of an error response.
	ScopeHeader = "Tidepool-Scope"

	// PriorityHeader marks a request as Bulk or Background. No value raises a request's priority.
	PriorityHeader = "Tidepool-Priority"

	// LimitHeader and RemainingHeader tell a site its pull rate limit, in the syntax of Docker Hub's headers. They have names of their own
	// because earlier versions would enforce Docker Hub's, even for images that the central cache has.
	LimitHeader     = "Tidepool-Pull-Limit"
	RemainingHeader = "Tidepool-Pulls-Remaining"
)

// The values of PriorityHeader.
const (
	Bulk       = "bulk"
	Background = "background"
)

// Scope is what an error applies to.
type Scope string

// The scopes, the narrowest first.
const (
	Object     Scope = "object" // one tag, manifest, blob or list
	Repository Scope = "repository"
	Account    Scope = "account" // a set of credentials, or an address without any
	Endpoint   Scope = "endpoint"
)

// IsKnown reports whether this version defines s.
func (s Scope) IsKnown() bool {
	switch s {
	case Object, Repository, Account, Endpoint:
		return true
	}
	return false
}
