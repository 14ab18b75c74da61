package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http/httptrace"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
	"github.com/tidepool-oci/tidepool/proxy/upstream/netdiag"
)

// explain says why a request to a host failed, and what to do.
func explain(host string, err error, now time.Time) (why, remedy string) {
	var name *net.DNSError
	var unknown x509.UnknownAuthorityError
	var invalid x509.CertificateInvalidError
	var wrongName x509.HostnameError
	var plain tls.RecordHeaderError
	var outer *url.Error
	var refusal *upstream.ProxyError
	var op *net.OpError
	var malformed *netdiag.ProxyURLError
	step := netdiag.StepOf(err)
	switch {
	case errors.As(err, &malformed):
		return fmt.Sprintf("for %s, %s is not a valid URL", host, malformed.Variable), netdiag.ProxyURLRemedy
	case errors.As(err, &refusal):
		return fmt.Sprintf("for %s, %v", host, refusal), refusal.Remedy()
	case errors.As(err, &op) && op.Op == "proxyconnect":
		return fmt.Sprintf("the proxy for %s cannot be reached: %v", host, op.Err), netdiag.Proxy.Remedy()
	case errors.As(err, &name):
		return fmt.Sprintf("the name %s cannot be resolved", name.Name), netdiag.DNS.Remedy()
	case errors.As(err, &unknown):
		return "the certificate of " + host + " is signed by a CA that this host does not trust", "specify the CA certificate with " +
			"ca_file, or install it on this host"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.Before(invalid.Cert.NotBefore):
		return fmt.Sprintf("the certificate of %s is not valid before %s, and this host's clock shows %s", host,
				invalid.Cert.NotBefore.Format(time.RFC3339), now.Format(time.RFC3339)),
			"correct this host's clock"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("the certificate of %s expired at %s", host, invalid.Cert.NotAfter.Format(time.RFC3339)),
			"have it renewed, or correct this host's clock if that is wrong"
	case errors.As(err, &wrongName):
		return fmt.Sprintf("the certificate of %s is for other host names",
				host), "use a host name that the certificate covers, or have the certificate " +
				"corrected"
	case strings.Contains(err.Error(), "x509: negative serial number"): // crypto/tls keeps only the text
		return "the certificate of " + host + " has a negative serial number", "have it reissued, or set GODEBUG=x509negativeserial=1 for the server"
	case errors.As(err, &plain), strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"): // net/http has no type for it
		return host + " does not speak TLS there", "use http:// in endpoints, or a port that has TLS"
	case errors.Is(err, syscall.ECONNREFUSED):
		return host + " refuses connections", "check that it is running, that the port is right, and that no firewall rejects the connection"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), strings.Contains(err.Error(), "i/o timeout"):
		return fmt.Sprintf("%s does not respond within %v%s", host, patience, inStep(step)), cmp.Or(step, netdiag.Connection).Remedy()
	case errors.As(err, &outer):
		err = outer.Err
	}
	return fmt.Sprintf("%s cannot be reached%s: %v", host, inStep(step), err), cmp.Or(step.Remedy(), "check the network between the two hosts")
}

func inStep(step netdiag.Step) string {
	if step == "" {
		return ""
	}
	return fmt.Sprintf(" (%s error)", step)
}

// stepError is an error with the step that its request had reached.
type stepError struct {
	error
	step netdiag.Step
}

func (e stepError) FailedStep() netdiag.Step { return e.step }

func (e stepError) Unwrap() error { return e.error }

// traceSteps returns a context for a request, and a function that adds the step to its error.
func traceSteps(ctx context.Context) (context.Context, func(error) error) {
	var step atomic.Value
	step.Store(netdiag.Connection)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart:          func(httptrace.DNSStartInfo) { step.Store(netdiag.DNS) },
		ConnectStart:      func(_, _ string) { step.CompareAndSwap(netdiag.DNS, netdiag.Connection) },
		TLSHandshakeStart: func() { step.Store(netdiag.TLS) },
		GotConn:           func(httptrace.GotConnInfo) { step.Store(netdiag.Response) },
	})
	return ctx, func(err error) error { return stepError{err, step.Load().(netdiag.Step)} }
}
