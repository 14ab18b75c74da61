package health

import (
	"cmp"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/upstreams"
)

// FailedCheck is a health check that has failed.
type FailedCheck struct {
	Name, State string
	IsMild      bool // the server still counts as healthy
}

// ParseChecks returns the failed checks in a response of /healthz, with or without ?verbose.
func ParseChecks(text string) (all []FailedCheck) {
	isInFailure := false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch mark, rest, _ := strings.Cut(line, " "); {
		case mark == "[+]":
			isInFailure = false
		case mark == "[~]" || mark == "[-]":
			name, state, _ := strings.Cut(rest, ": ")
			all = append(all, FailedCheck{name, state, mark == "[~]"})
			isInFailure = true
		case isInFailure: // a check with several errors has a line for each
			all[len(all)-1].State += "; " + line
		}
	}
	return all
}

// otherChecks reports the failed checks that the status has not described in more detail, so none can go unnoticed.
func (f *finder) otherChecks() {
	hasSymptom := map[string]bool{}
	for _, s := range f.symptoms {
		hasSymptom[s.kind] = true
	}
	for _, c := range f.Checks {
		if kind, registry := c.ofUpstream(); kind != "" {
			if len(f.Upstreams) == 0 {
				detail, remedy, _ := strings.Cut(c.State, upstreams.RemedyFollows)
				f.add(kind, registry, "%s", detail).remedy = remedy
			}
			continue
		}
		switch kind := c.kind(); {
		case c.Name == "disk":
			f.add(kind, "", "%s", c.State).since = f.Disk.Since
		case kind == "cluster-degraded", kind == "pushes-degraded":
			if hasSymptom["member-lost"] {
				kind = "member-lost" // the likely cause
			}
			f.add(kind, "", "%s", c.State)
		case !hasSymptom[kind]:
			f.add(kind, c.Name, "%s", c.State)
		}
	}
}

func (c FailedCheck) kind() string {
	isFull := strings.Contains(c.State, "disk is full") || strings.Contains(c.State, "no space left")
	switch {
	case c.IsMild:
		return cmp.Or(kindsOfMildChecks[c.Name], "check-warning")
	case c.Name != "disk":
		return "check-failed"
	case isFull:
		return "disk-full"
	}
	return "disk-failed"
}

var kindsOfMildChecks = map[string]string{
	"disk": "disk-warning", "bucket": "bucket-down", "cluster": "cluster-degraded", "pushed images": "pushes-degraded",
	"configuration": "config-rejected", "users and tokens": "access-file-invalid", "lost images": "images-lost", "moved tags": "tags-held-back",
}

// ofUpstream classifies an upstream's check by its text, for a reader who lacks the permission for the status. Other checks have no kind.
func (c FailedCheck) ofUpstream() (kind, subject string) {
	if registry, ok := strings.CutPrefix(c.Name, "rate limit of "); ok {
		return "pulls-denied", registry
	}
	switch registry, ok := strings.CutPrefix(c.Name, "upstream "); {
	case !ok:
		return "", ""
	case strings.HasPrefix(c.State, upstreams.StateOffline+":"):
		return "offline", registry
	case strings.Contains(c.State, upstreams.NoCredentials):
		return "credentials-unavailable", registry
	case strings.Contains(c.State, upstreams.StateLogin+": "):
		return "credentials-rejected", registry
	}
	return "check-warning", c.Name // the text does not say whether another endpoint works
}
