package health

import (
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/upstreams"
)

// ParseChecks returns the failed checks in a response of /healthz, with or without ?verbose. It is for servers that send no list of
// problems, because they are older or the reader lacks the permission.
func ParseChecks(text string) (all []FailedCheck) {
	isInFailure := false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch mark, rest, _ := strings.Cut(line, " "); {
		case mark == "[+]":
			isInFailure = false
		case mark == "[~]" || mark == "[-]":
			name, state, _ := strings.Cut(rest, ": ")
			all = append(all, FailedCheck{Name: name, State: state, IsMild: mark == "[~]"})
			isInFailure = true
		case isInFailure: // a check with several errors has a line for each
			all[len(all)-1].State += "; " + line
		}
	}
	for i := range all {
		all[i].classify()
	}
	return all
}

// classify infers the kind from the text. The text of an upstream that is down does not say whether another endpoint works.
func (c *FailedCheck) classify() {
	isUpstream := strings.HasPrefix(c.Name, upstreamCheck)
	isFull := strings.Contains(c.State, "disk is full") || strings.Contains(c.State, "no space left")
	switch {
	case c.Name == "disk" && !c.IsMild && isFull:
		c.Kind = DiskFull
	case strings.HasPrefix(c.Name, rateLimitCheck):
		c.Kind = PullsDenied
		c.State, c.Remedy, _ = strings.Cut(c.State, upstreams.RemedyFollows)
	case isUpstream && strings.HasPrefix(c.State, upstreams.StateOffline+":"):
		c.Kind = OfflineMode
	case isUpstream && strings.Contains(c.State, upstreams.NoCredentials):
		c.Kind = CredentialsUnavailable
	case isUpstream && strings.Contains(c.State, upstreams.StateLogin+": "):
		c.Kind = CredentialsRejected
	}
}
