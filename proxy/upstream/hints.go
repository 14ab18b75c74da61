package upstream

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"
)

// hint explains a connection error and says what to do, if the error's own text does not. Empty: there is nothing to
// add.
func hint(err error) string {
	var (
		unknown x509.UnknownAuthorityError
		name    x509.HostnameError
		invalid x509.CertificateInvalidError
		record  tls.RecordHeaderError
		refusal *ProxyError
		op      *net.OpError
	)
	switch {
	case errors.As(err, &refusal):
		return refusal.Error() + ": " + refusal.Remedy()
	case errors.As(err, &op) && op.Op == "proxyconnect" && errors.As(err, &record):
		return "its proxy responds in plain HTTP: write http:// in the proxy's URL, even for registries with TLS"
	case errors.As(err, &op) && op.Op == "proxyconnect":
		return "cannot connect to its proxy: " + op.Err.Error()
	case errors.As(err, &unknown):
		return "its certificate is self-signed or from an unknown authority: set ca_file to the CA certificate"
	case errors.As(err, &name):
		return fmt.Sprintf("its certificate is for other names (%s): a captive portal or proxy may be intercepting the connection; "+
			"if not, correct the endpoint", names(name.Certificate))
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Sprintf("its certificate is valid from %s to %s, and the clock here says %s", day(invalid.Cert.NotBefore),
			day(invalid.Cert.NotAfter), day(time.Now()))
	case errors.As(err, &record) && record.Conn != nil: // what came first was no TLS
		return "it responds in plain HTTP, but the endpoint uses https: write http:// if it has no TLS"
	case err != nil && strings.Contains(err.Error(), "x509: negative serial number"): // crypto/tls keeps only the text
		return "its certificate has a negative serial number: have it reissued, or start tidepool with GODEBUG=x509negativeserial=1"
	case err != nil && strings.Contains(err.Error(), `malformed HTTP response "\x15\x03`): // the head of a TLS alert; net/http has no type for it
		return wantsTLS
	}
	return ""
}

// brokenOff reports whether a server closed the connection instead of answering, as some do that expect TLS.
func brokenOff(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

const wantsTLS = "it speaks TLS, but the endpoint uses http: write https://"

// hintOfAnswer explains the refusal of a plain HTTP request to a port for TLS, by the texts of Go's and nginx's
// servers. Empty: it is something else.
func hintOfAnswer(status int, body []byte) string {
	text := strings.ToLower(string(body))
	if status == http.StatusBadRequest && (strings.Contains(text, "http request to an https server") ||
		strings.Contains(text, "plain http request was sent to https port")) {
		return wantsTLS
	}
	return ""
}

// names returns the first few names of a certificate.
func names(c *x509.Certificate) string {
	all := c.DNSNames
	for _, ip := range c.IPAddresses {
		all = append(all, ip.String())
	}
	if len(all) == 0 {
		return "none"
	}
	return strings.Join(all[:min(len(all), 3)], ", ")
}

func day(t time.Time) string { return t.UTC().Format(time.DateOnly) }

// resourceError says what this machine or process has run out of, and what to do; empty if err is about something else.
// Such an error says nothing about the registry, so it must not open its circuit.
func resourceError(err error) string {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return "this host has no free port for another connection there: widen net.ipv4.ip_local_port_range, or lower fetches"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "too many open files: raise the limit (ulimit -n, LimitNOFILE)"
	case errors.Is(err, syscall.ENOBUFS), errors.Is(err, syscall.ENOMEM):
		return "the kernel has no memory left for another connection"
	}
	return ""
}
