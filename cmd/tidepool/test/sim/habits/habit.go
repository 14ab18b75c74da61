// Package habits is a catalog of the things that real registries and networks do, with what real clients make of them. Whatever dockerd or
// containerd can pull directly must work through tidepool with default settings, or be an exception in docs/reference/behavior.md.
//
// The long test of this package pulls with the real clients, and records their verdicts in verdicts.txt. Package pullsim checks tidepool
// against those verdicts in virtual time. They are from containerd 1.6, so package test/containerd also tries each habit with the current one.
package habits

import (
	_ "embed"
	"slices"
	"strings"
)

// Habit is one way in which a registry or its network differs from the ideal.
type Habit struct {
	Name  string
	Apply func(*Registry)

	// Later happens between two pulls from the same repository. nil: one pull shows the habit.
	Later func(*Registry)

	IsPrivate bool // clients need the credentials User and Password
	IsSlow    bool // even the best client has to wait

	// ExceedsHeaderTimeout is set if a header takes over 30 seconds. Only clients other than current containerd pull directly then.
	ExceedsHeaderTimeout bool

	RejectsHeads bool // clients repeat a manifest's HEAD request as a GET
	OmitsDigest  bool // clients follow a tag's HEAD request with a GET, to compute the digest

	// MovesAuthentication is set if another host authenticates, which never gets the credentials. A habit with an Exception shows that.
	MovesAuthentication bool

	// Exception is the row of the table in docs/reference/behavior.md that says why tidepool does not pull with default settings.
	Exception string
}

// The account at a private registry.
const (
	User     = "company"
	Password = "secret"
)

// All is the catalog.
var All = slices.Concat([]Habit{{Name: "ordinary", Apply: func(*Registry) {}}}, slow, redirects, challenges, tokens, responses, networks)

// verdicts has a line for each habit: its name, and the clients that can pull directly.
//
//go:embed verdicts.txt
var verdicts string

// PulledBy returns the real clients that pull directly despite the habit. isRecorded is false if they have not tried it yet.
func (h Habit) PulledBy() (clients []string, isRecorded bool) {
	for line := range strings.Lines(verdicts) {
		if fields := strings.Fields(line); len(fields) > 0 && fields[0] == h.Name {
			return fields[1:], true
		}
	}
	return nil, false
}

// IsBinding reports whether tidepool has to cope with what these clients cope with.
func IsBinding(clients []string) bool {
	return slices.Contains(clients, "dockerd") || slices.Contains(clients, "containerd")
}
