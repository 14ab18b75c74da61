package doctor

import (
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
	switch {
	case errors.As(err, &refusal):
		return fmt.Sprintf("for %s, %v", host, refusal), refusal.Remedy()
	case errors.As(err, &op) && op.Op == "proxyconnect":
		return fmt.Sprintf("the proxy for %s cannot be reached: %v", host, op.Err),
			"correct proxy under this upstream, or HTTPS_PROXY; most proxies have http:// in their URL, also for registries with TLS"
	case errors.As(err, &name):
		return fmt.Sprintf("the name %s cannot be resolved", name.Name), "check the spelling, and this machine's name service (/etc/resolv.conf)"
	case errors.As(err, &unknown):
		return "the certificate of " + host + " is signed by an authority that this machine does not know", "name the authority with ca_file, " +
			"or install it on this machine"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired && now.Before(invalid.Cert.NotBefore):
		return fmt.Sprintf("the certificate of %s is valid from %s on, and this machine's clock says %s", host,
				invalid.Cert.NotBefore.Format(time.RFC3339), now.Format(time.RFC3339)),
			"correct this machine's clock"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("the certificate of %s expired at %s", host, invalid.Cert.NotAfter.Format(time.RFC3339)),
			"have it renewed, or correct this machine's clock if that is wrong"
	case errors.As(err, &wrongName):
		return fmt.Sprintf("the certificate of %s is for other names", host), "name the registry as its certificate does, or have that corrected"
	case errors.As(err, &plain), strings.Contains(err.Error(), "server gave HTTP response to HTTPS client"): // net/http has no type for it
		return host + " does not speak TLS there", "write http:// in endpoints, or the port that has TLS"
	case errors.Is(err, syscall.ECONNREFUSED):
		return host + " refuses connections", "check whether it runs, its port, and firewalls that reject"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), strings.Contains(err.Error(), "i/o timeout"):
		return fmt.Sprintf("%s does not answer within %v", host, patience), "check firewalls that drop packets; " +
			"if this network needs a proxy, set HTTPS_PROXY for the server, or proxy under this upstream"
	case errors.As(err, &outer):
		err = outer.Err
	}
	return fmt.Sprintf("%s cannot be reached: %v", host, err), "check the network between this machine and that host"
}
