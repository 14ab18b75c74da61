package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// malformedProxyError is the error of upstream.ProxyFromEnvironment for a malformed URL.
type malformedProxyError interface {
	error
	Explain() (problem, remedy string)
}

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
	var malformed malformedProxyError
	step := stepOf(err)
	switch {
	case errors.As(err, &malformed):
		why, remedy = malformed.Explain()
		return fmt.Sprintf("for %s, %s", host, why), remedy
	case errors.As(err, &refusal):
		return fmt.Sprintf("for %s, %v", host, refusal), refusal.Remedy()
	case errors.As(err, &op) && op.Op == "proxyconnect":
		return fmt.Sprintf("the proxy for %s cannot be reached: %v", host, op.Err), remedies[stepProxy]
	case errors.As(err, &name):
		return fmt.Sprintf("the name %s cannot be resolved", name.Name), remedies[stepDNS]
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
		return fmt.Sprintf("the certificate of %s is for other host names", host),
			"check whether a captive portal or proxy intercepts the connection; if not, correct the host name or the certificate"
	case strings.Contains(err.Error(), "x509: negative serial number"): // crypto/tls keeps only the text
		return "the certificate of " + host + " has a negative serial number", "have it reissued, or set GODEBUG=x509negativeserial=1 for the server"
	case errors.As(err, &plain), strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"): // net/http has no type for it
		return host + " does not speak TLS there", "use http:// in endpoints, or a port that has TLS"
	case errors.Is(err, syscall.ECONNREFUSED):
		return host + " refuses connections", "check that it is running, that the port is right, and that no firewall rejects the connection"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), strings.Contains(err.Error(), "i/o timeout"):
		return fmt.Sprintf("%s does not respond within %v%s", host, patience, inStep(step)), remedies[cmp.Or(step, stepConnection)]
	case errors.As(err, &outer):
		err = outer.Err
	}
	return fmt.Sprintf("%s cannot be reached%s: %v", host, inStep(step), err), cmp.Or(remedies[step], "check the network between the two hosts")
}
