package doctor

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
	"github.com/tidepool-oci/tidepool/proxy/access"
)

// clientAddress takes the first steps of every pull, which need no image.
func (e Examination) clientAddress(ctx context.Context) Finding {
	const part = "address"
	s := e.newSession()
	if err := s.logIn(ctx, ""); err != nil {
		return err.finding(part)
	}
	if s.untrusted != "" && !e.hasOwnCA() {
		return mild(problem(part, "install the CA on each client, as with tidepool setup CLIENT --write --ca FILE",
			"the certificate of %s is signed by a CA that this host does not trust", s.untrusted))
	}
	return well(part)
}

// hasOwnCA reports whether tidepool cert has made this host's certificate. Only the clients need that CA, and setup gives it to them.
func (e Examination) hasOwnCA() bool {
	cert := e.Config.Access.TLSCert
	_, err := os.Stat(filepath.Join(filepath.Dir(filepath.Dir(cert)), "ca.crt"))
	return cert != "" && e.adminURL == "" && err == nil
}

// session makes requests as an anonymous client does: at the announced address, with its certificate checked, and with a token from the
// URL that the server names.
type session struct {
	e         Examination
	base      string // the URL that clients use
	guessed   string // a HOST:PORT that nobody has announced, so the certificate need not cover it
	transport *http.Transport
	token     string
	untrusted string   // a host whose CA this host does not know; clients may have it installed
	warnings  []string // of the responses to a pull
}

// obstacle is why a client cannot continue.
type obstacle struct{ why, remedy string }

func (o *obstacle) finding(part string) Finding { return problem(part, o.remedy, "%s", o.why) }

const correctURL = "set access.url to the URL at which clients reach the server, with https:// if it has TLS"

func (e Examination) newSession() *session {
	s := &session{e: e, base: e.address(), transport: e.transport(anyCertificate())} // get checks the certificate
	own, _ := url.Parse(s.base)
	if own == nil {
		return s // the first request reports it
	}
	if e.clientURL != "" {
		// Without access.url, the host is the one that --server has. A tunnel or a bare address is seldom in the certificate.
		admin, err := url.Parse(e.adminURL)
		if err == nil && admin.Hostname() == own.Hostname() && (own.Hostname() == "localhost" || net.ParseIP(own.Hostname()) != nil) {
			s.guessed = own.Host
		}
		return s
	}
	s.transport.Proxy = nil // the server's proxy is for its upstreams
	announced := url.URL(e.Config.Access.URL)
	if announced.Host == "" {
		s.guessed = own.Host
		return s
	}
	s.base = announced.String()
	if isLoopback(announced.Hostname()) && e.isInContainer() { // that is the host's loopback, where the listener is published
		dial := s.transport.DialContext
		s.transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) { return dial(ctx, network, own.Host) }
	}
	return s
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// isInContainer looks for the files by which Docker and Podman mark their containers.
func (e Examination) isInContainer() bool {
	_, docker := os.Stat(filepath.Join(e.Root, ".dockerenv"))
	_, podman := os.Stat(filepath.Join(e.Root, "run/.containerenv"))
	return docker == nil || podman == nil
}

var bearerRealm = regexp.MustCompile(`^Bearer realm="([^"]+)"`)

// logIn asks for /v2/, and requests a token for a repository if the server wants one. The repository may be "".
func (s *session) logIn(ctx context.Context, repository string) *obstacle {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	res, failed := s.get(ctx, s.base+"/v2/")
	if failed != nil {
		return &obstacle{fmt.Sprintf("clients cannot use %s: %s", s.base, failed.why), failed.remedy}
	}
	_ = res.Body.Close()
	if res.Header.Get("X-Request-Id") == "" {
		return &obstacle{fmt.Sprintf("clients cannot use %s: %s", s.base, unexpected(res)), correctURL}
	}
	realm := bearerRealm.FindStringSubmatch(res.Header.Get("Www-Authenticate"))
	if realm == nil {
		return nil
	}
	if failed := s.requestToken(ctx, realm[1], repository); failed != nil {
		return &obstacle{fmt.Sprintf("clients are sent to %s for a token: %s", realm[1], failed.why), failed.remedy}
	}
	return nil
}

func (s *session) requestToken(ctx context.Context, realm, repository string) *obstacle {
	query := url.Values{"service": {"tidepool"}}
	if repository != "" {
		query.Set("scope", "repository:"+repository+":pull")
	}
	res, failed := s.get(ctx, realm+"?"+query.Encode())
	if failed != nil {
		return failed
	}
	defer res.Body.Close()
	var answer access.TokenAnswer
	if json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&answer) != nil || answer.Token == "" {
		return &obstacle{unexpected(res), correctURL}
	}
	s.token = answer.Token
	return nil
}

// unexpected describes a response that is not the one that tidepool sends.
func unexpected(res *http.Response) string {
	if res.TLS == nil && res.StatusCode == http.StatusBadRequest {
		return "it responds with " + res.Status + ", as a port with TLS does to plain HTTP"
	}
	return "it responds with " + res.Status + ", which is not what tidepool sends"
}

// get requests a URL; of a blob only its first byte.
func (s *session) get(ctx context.Context, address string) (*http.Response, *obstacle) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, &obstacle{err.Error(), correctURL}
	}
	req.Header.Set("User-Agent", userAgent)
	if s.token != "" {
		req.Header.Set("Authorization", "Bearer "+s.token)
	}
	if strings.Contains(req.URL.Path, "/blobs/") {
		req.Header.Set("Range", "bytes=0-0")
	}
	res, err := s.transport.RoundTrip(req)
	if err != nil {
		why, _ := explain(req.URL.Host, err, s.e.Now())
		return nil, &obstacle{why, correctURL + "; if it is correct, check DNS and the firewall"}
	}
	if res.TLS == nil {
		return res, nil
	}
	if s.e.clientURL != "" && hasNoNames(res.TLS.PeerCertificates[0]) { // on the server's host, its file is examined
		_ = res.Body.Close()
		return nil, noNames
	}
	if err := s.verify(req.URL, res.TLS.PeerCertificates); err != nil {
		_ = res.Body.Close()
		why, _ := explain(req.URL.Host, err, s.e.Now())
		return nil, &obstacle{why, s.e.certificateRemedy(err)}
	}
	return res, nil
}

// certificateRemedy returns what to do about a certificate that fails verification. A missing name is added to those that it has.
func (e Examination) certificateRemedy(err error) string {
	mismatch, ok := errors.AsType[x509.HostnameError](err)
	if !ok {
		return renewalAdvice()
	}
	dir := "DIR"
	if cert := e.Config.Access.TLSCert; cert != "" && e.adminURL == "" {
		dir = filepath.Dir(filepath.Dir(cert))
	}
	command := "tidepool cert --renew --dir " + cli.ShellWord(dir)
	for _, host := range append(localca.HostsOf(mismatch.Certificate, e.Config.Access.TLSCert), mismatch.Host) {
		command += " " + cli.ShellWord(host)
	}
	return "correct access.url, or add this name to the certificate: at the CA that issued it or, if tidepool cert created it, with " + command
}

// verify checks a certificate's name and dates. An unknown CA is only noted.
func (s *session) verify(at *url.URL, chain []*x509.Certificate) error {
	options := x509.VerifyOptions{Intermediates: x509.NewCertPool(), CurrentTime: s.e.Now()}
	if at.Host != s.guessed {
		options.DNSName = at.Hostname()
	}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := chain[0].Verify(options); err == nil {
		return nil
	}
	options.Roots = x509.NewCertPool()
	options.Roots.AddCert(chain[len(chain)-1])
	_, err := chain[0].Verify(options)
	if err == nil {
		s.untrusted = cmp.Or(s.untrusted, at.Host)
	}
	return err
}
