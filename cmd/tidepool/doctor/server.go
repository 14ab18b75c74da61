package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/feature/upstreams"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/internal/healthz"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
)

// address returns the URL of the clients' listener.
func (e Examination) address() string {
	return cmp.Or(e.clientURL, server.SchemeOf(e.Config)+"://"+server.Reachable(string(e.Config.Listen)))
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

// server asks the running server how it does.
func (e Examination) server(ctx context.Context) []Finding {
	const part = "server"
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	ok, err := e.tidepoolAt(ctx, e.address())
	if !ok {
		other := otherScheme(e.address())
		if running, _ := e.tidepoolAt(ctx, other); running {
			return append([]Finding{problem(part, "set access.tls_cert and access.tls_key in the configuration to match the server's flags, or restart "+
				"the server if the configuration has changed",
				"it responds at %s, but according to the configuration it should be at %s", other, e.address())}, e.health(ctx)...)
		}
	}
	switch {
	case err != nil:
		return []Finding{problem(part, "start it with systemctl start tidepool or tidepool serve; its log shows why it exited (journalctl -u tidepool)",
			"no tidepool is responding at %s", e.address())}
	case !ok:
		return []Finding{problem(part, "stop that process, or choose another port with --listen", "another process is responding at %s", e.address())}
	}
	checks := e.health(ctx)
	return append([]Finding{well(part), e.clientAddress(ctx)}, checks...)
}

// health reads the checks of the running server.
func (e Examination) health(ctx context.Context) (found []Finding) {
	at := e.Config.Admin
	if at == config.Off {
		at = e.Config.Metrics
	}
	if at == config.Off && e.adminURL == "" {
		return nil
	}
	res, err := e.get(ctx, cmp.Or(e.adminURL, "http://"+server.Reachable(string(at)))+"/healthz?verbose", nil)
	if err != nil {
		return []Finding{mild(problem("admin listener", "see the server's log", "it does not respond at %s", cmp.Or(e.adminURL, string(at))))}
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil || res.StatusCode != http.StatusOK && res.StatusCode != http.StatusServiceUnavailable {
		return nil
	}
	for _, check := range healthz.Failures(string(text)) {
		if e.Config.Offline && strings.HasPrefix(check.Name, "upstream ") {
			continue // in offline mode registries are not asked, as the operator wants
		}
		found = append(found, failedCheck(check.Name, check.State, check.IsMild))
	}
	return found
}

// failedCheck returns the finding for a health check. Denied pulls and rejected credentials leave the server healthy, but need an operator.
func failedCheck(part, state string, isMild bool) Finding {
	if reason, remedy, ok := strings.Cut(state, upstreams.RemedyFollows); ok && strings.HasPrefix(state, upstreams.PullsDenied) {
		return problem(part, remedy, "%s", reason)
	}
	if strings.Contains(state, upstreams.NoCredentials) {
		return problem(part, "repair the password file, credential helper or cloud identity; the next request to the registry clears this", "%s", state)
	}
	if strings.HasPrefix(part, "upstream ") && strings.Contains(state, upstreams.StateLogin+": ") {
		return problem(part, "renew the server's credentials; until then, it can fetch only public images, within the anonymous rate limit", "%s", state)
	}
	return Finding{Part: part, Problem: state, Remedy: "tidepool status shows more, and the server's log shows when it began", Mild: isMild}
}
