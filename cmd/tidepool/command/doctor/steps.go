package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync/atomic"
)

// The steps of a request to a registry, in the words that package upstream uses for them.
const (
	stepDNS        = "DNS"
	stepConnection = "connection"
	stepProxy      = "proxy"
	stepTLS        = "TLS"
	stepToken      = "token"
	stepResponse   = "response"
	stepBody       = "body"
)

// remedies says what to check when a step fails.
var remedies = map[string]string{
	stepDNS: "check the spelling, and that every nameserver in this host's DNS configuration (/etc/resolv.conf) responds",
	stepConnection: "check for firewalls that drop or reject connections; if this network needs a proxy, set HTTPS_PROXY for the server, " +
		"or proxy for this upstream",
	stepProxy: "correct this upstream's proxy setting, or HTTPS_PROXY; most proxies have http:// in their URL, even for registries with TLS",
	stepTLS: "check the server's certificate and TLS versions, and this upstream's ca_file, cert_file and key_file; a firewall that inspects TLS, " +
		"or a wrong MTU, can also break the handshake",
	stepToken: "check that this host reaches the registry's token server, which is often another host; its log has the cause of a 5xx",
	stepResponse: "the registry accepts connections, so check its log and any load balancer in front of it; if it is only slow, raise this " +
		"upstream's timeout",
	stepBody: "the response began but did not complete: check for a proxy or virus scanner that holds back downloads, and for a wrong MTU",
}

// stepFailure is an error that knows which step failed, as those of package upstream do.
type stepFailure interface {
	error
	FailedStep() string
}

// stepOf returns the step at which err occurred, or "" if that is unknown.
func stepOf(err error) string {
	if failure, ok := errors.AsType[stepFailure](err); ok {
		return failure.FailedStep()
	}
	return ""
}

func inStep(step string) string {
	if step == "" {
		return ""
	}
	return fmt.Sprintf(" (%s error)", step)
}

// stepError is an error with the step that its request had reached.
type stepError struct {
	error
	step string
}

func (e stepError) FailedStep() string { return e.step }

func (e stepError) Unwrap() error { return e.error }

// traceSteps returns a context for a request, and a function that adds the step to its error.
func traceSteps(ctx context.Context) (context.Context, func(error) error) {
	var step atomic.Value
	step.Store(stepConnection)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart:          func(httptrace.DNSStartInfo) { step.Store(stepDNS) },
		ConnectStart:      func(_, _ string) { step.CompareAndSwap(stepDNS, stepConnection) },
		TLSHandshakeStart: func() { step.Store(stepTLS) },
		GotConn:           func(httptrace.GotConnInfo) { step.Store(stepResponse) },
	})
	return ctx, func(err error) error { return stepError{err, step.Load().(string)} }
}
