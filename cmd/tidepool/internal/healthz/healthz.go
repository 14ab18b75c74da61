// Package healthz reads a server's response to GET /healthz.
package healthz

import "strings"

// Failure is a health check that has failed.
type Failure struct {
	Name, State string
	IsMild      bool // the server still counts as healthy
}

// Failures returns the failed checks in a response, with or without ?verbose.
func Failures(text string) (all []Failure) {
	isInFailure := false
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch mark, rest, _ := strings.Cut(line, " "); {
		case mark == "[+]":
			isInFailure = false
		case mark == "[~]" || mark == "[-]":
			name, state, _ := strings.Cut(rest, ": ")
			all = append(all, Failure{name, state, mark == "[~]"})
			isInFailure = true
		case isInFailure: // a check with several errors has a line for each
			all[len(all)-1].State += "; " + line
		}
	}
	return all
}
