package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
)

// address returns the URL of the clients' listener.
func (e Examination) address() string {
	return cmp.Or(e.clientURL, feature.Scheme(e.Config)+"://"+server.Reachable(string(e.Config.Listen)))
}

// anyCertificate is for the server on this machine, whose certificate is for other names.
func anyCertificate() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// tidepoolAt asks for /v2/ at the URL of a server. It returns false if another program answers, or a tidepool that has TLS
// while the URL has not. An error means that nobody answers.
func (e Examination) tidepoolAt(ctx context.Context, url string) (bool, error) {
	res, err := e.get(ctx, url+"/v2/", anyCertificate())
	if err != nil {
		return false, err
	}
	_ = res.Body.Close()
	return res.Header.Get("X-Request-Id") != "", nil
}

// otherScheme returns an address with TLS without it, and the other way round.
func otherScheme(url string) string {
	if rest, secure := strings.CutPrefix(url, "https"); secure {
		return "http" + rest
	}
	return "https" + strings.TrimPrefix(url, "http")
}

// server connects to the running server, and also returns the problems that it reports.
func (e Examination) server(ctx context.Context) (found, reported []Finding) {
	const part = "server"
	quick, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ok, err := e.tidepoolAt(quick, e.address())
	if !ok {
		other := otherScheme(e.address())
		if running, _ := e.tidepoolAt(quick, other); running {
			return []Finding{problem(part, "set access.tls_cert and access.tls_key in the configuration to match the server's flags, or restart "+
				"the server if the configuration has changed",
				"it responds at %s, but according to the configuration it should be at %s", other, e.address())}, e.problems(ctx)
		}
	}
	switch {
	case err != nil:
		return []Finding{problem(part, "start it with systemctl start tidepool or tidepool serve; its log shows why it exited (journalctl -u tidepool)",
			"no tidepool is responding at %s", e.address())}, nil
	case !ok:
		return []Finding{problem(part, "stop that process, or choose another port with --listen",
			"another process is responding at %s", e.address())}, nil
	}
	return []Finding{well(part), e.clientAddress(quick)}, e.problems(ctx)
}

// readStatus asks the running server for its status, which is empty if there is no admin listener.
func (e Examination) readStatus(ctx context.Context) (s health.Status, err error) {
	if e.Config.Admin == config.Off && e.adminURL == "" {
		return s, nil
	}
	admin := cli.AdminAt(cmp.Or(e.adminURL, "http://"+server.Reachable(string(e.Config.Admin))))
	admin.Token = e.Token
	admin.HTTP.Transport.(*http.Transport).DialContext = e.Dial
	_, err = admin.Call(ctx, http.MethodGet, "/api/v1/status", nil, &s)
	return s, err
}

// problems renders the server's list. If the server is older or withholds its status, the list is made from what it does reveal.
func (e Examination) problems(ctx context.Context) (found []Finding) {
	s, err := e.status()
	if err != nil {
		found = append(found, mild(problem("admin listener", "pass --token-file if it needs a token, or else see the server's log",
			"the status cannot be read, so some problems may be missing: %v", err)))
	}
	if s.Problems == nil {
		s.Problems = health.Problems(health.Facts{Status: s, Checks: e.failedChecks(ctx)})
	}
	for _, p := range s.Problems {
		if health.Kind(p.Kind) != health.OfflineMode || !e.Config.Offline { // the operator has configured that
			found = append(found, findingsOf(p)...)
		}
	}
	return found
}

// findingsOf repeats a problem for each part that it affects, because scripts select findings by their part.
func findingsOf(p health.Problem) (found []Finding) {
	f := problem("", p.Remedy, "[%s] %s", p.Level, strings.Join(append([]string{p.Title}, p.Details...), "; "))
	f.kind = health.Kind(p.Kind)
	f.Mild = !f.kind.Definition().FailsDoctor
	if p.Command != "" && p.Command != "tidepool doctor" {
		f.Remedy += ": " + p.Command
	}
	for _, part := range p.Parts {
		f.Part = part
		found = append(found, f)
	}
	return found
}

// failedChecks reads /healthz, which needs no permission.
func (e Examination) failedChecks(ctx context.Context) []health.FailedCheck {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	at := e.Config.Admin
	if at == config.Off {
		at = e.Config.Metrics
	}
	if at == config.Off && e.adminURL == "" {
		return nil
	}
	res, err := e.get(ctx, cmp.Or(e.adminURL, "http://"+server.Reachable(string(at)))+"/healthz?verbose", nil)
	if err != nil {
		return []health.FailedCheck{{Name: "admin listener", State: "it does not respond at " + cmp.Or(e.adminURL, string(at)), IsMild: true}}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil || res.StatusCode != http.StatusOK && res.StatusCode != http.StatusServiceUnavailable {
		return nil
	}
	return health.ParseChecks(string(text))
}
