package upstreams

import (
	"cmp"
	"strings"
)

// The states of an upstream's endpoint. Every view shows these words: tidepool status, the web page, /healthz and tidepool doctor.
const (
	StateOK       = "ok"
	StateUnasked  = "not asked yet"
	StateSlow     = "slow"       // it answers probes, but has kept a request waiting for long
	StateDown     = "down"       // its last request failed, or it is not asked for a time after several failures
	StateUntested = "not tested" // nothing has been requested since its settings changed, or for a while since it was down
	StateLogin    = "login refused"
	StateOffline  = "offline"
)

// NoCredentials begins the reason of StateLogin if the credentials could not be obtained, rather than being rejected.
const NoCredentials = "cannot get credentials: "

// stateOf returns the state of an endpoint, and the reason.
func (u UpstreamStatus) stateOf(e EndpointStatus) (state, reason string) {
	switch {
	case u.Offline:
		return StateOffline, "only stored content is served"
	case !e.Up && !e.Until.IsZero():
		return StateDown, cmp.Or(e.Error, "no answer") + "; next retry at " + clock(e.Until)
	case !e.Up:
		return StateDown, cmp.Or(e.Error, "no answer")
	case len(u.RefusedLogins) > 0:
		return StateLogin, strings.Join(u.RefusedLogins, ", ")
	case u.CredentialsError != "":
		return StateLogin, NoCredentials + u.CredentialsError
	case e.isSlow:
		return StateSlow, e.Error
	case u.isUntested:
		return StateUntested, "its settings have changed since the last request"
	case u.Requests == 0:
		return StateUnasked, ""
	}
	return StateOK, ""
}

// Describe returns the state with its reason.
func (e EndpointStatus) Describe() string {
	if e.Reason == "" {
		return e.State
	}
	return e.State + ": " + e.Reason
}
