// Package netdiag has what the registry client and tidepool doctor both need to explain a failed request: the step that failed, and
// whether the proxy in the environment is usable.
//
// It is importable only because packages in several directory trees need it. Other programs must not use it: it is exempt from the
// compatibility promise.
package netdiag

import "errors"

// Step is a part of a request to a registry. Its value is the word that error messages use.
type Step string

// The steps, in the order in which a request takes them.
const (
	DNS        Step = "DNS"
	Connection Step = "connection"
	Proxy      Step = "proxy"
	TLS        Step = "TLS"
	Token      Step = "token"
	Response   Step = "response"
	Body       Step = "body"
)

// Failure is an error that knows which step failed.
type Failure interface {
	error
	FailedStep() Step
}

// StepOf returns the step at which err occurred, or "" if that is unknown.
func StepOf(err error) Step {
	if failure, ok := errors.AsType[Failure](err); ok {
		return failure.FailedStep()
	}
	return ""
}

var remedies = map[Step]string{
	DNS: "check the spelling, and that every nameserver in this host's DNS configuration (/etc/resolv.conf) responds",
	Connection: "check for firewalls that drop or reject connections; if this network needs a proxy, set HTTPS_PROXY for the server, " +
		"or proxy for this upstream",
	Proxy: "correct this upstream's proxy setting, or HTTPS_PROXY; most proxies have http:// in their URL, even for registries with TLS",
	TLS: "check the server's certificate and TLS versions, and this upstream's ca_file, cert_file and key_file; a firewall that inspects TLS, " +
		"or a wrong MTU, can also break the handshake",
	Token: "check that this host reaches the registry's token server, which is often another host; its log has the cause of a 5xx",
	Response: "the registry accepts connections, so check its log and any load balancer in front of it; if it is only slow, raise this " +
		"upstream's timeout",
	Body: "the response began but did not complete: check for a proxy or virus scanner that holds back downloads, and for a wrong MTU",
}

// Remedy says what to check when the step fails. It is empty for an unknown step.
func (s Step) Remedy() string { return remedies[s] }
