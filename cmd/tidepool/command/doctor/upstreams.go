package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// maxSkew is the difference of clocks with which tokens and certificates still work.
const maxSkew = time.Minute

// upstreams asks each registry whether it is there, and whether it takes tidepool's login.
func (e Examination) upstreams(ctx context.Context) []Finding {
	if e.Config.Offline {
		return nil
	}
	registries := e.Config.RegistryConfigs()
	found := make([]Finding, len(registries))
	var all sync.WaitGroup
	for i, conf := range registries {
		found[i] = well("upstream " + conf.Name)
		if conf.Offline {
			continue
		}
		all.Go(func() {
			found[i] = e.upstream(ctx, conf)
			if !e.Listed(conf.Name) {
				found[i] = mild(found[i]) // a default, which may not be needed here
			}
		})
	}
	all.Wait()
	return found
}

// upstream returns the first problem of a registry. Of several endpoints one is enough.
func (e Examination) upstream(ctx context.Context, conf upstream.Config) (f Finding) {
	part := "upstream " + conf.Name
	for i, endpoint := range conf.Endpoints {
		one := e.endpoint(ctx, part, conf, endpoint)
		if i == 0 || f.Problem != "" {
			f = one
		}
		if one.Problem == "" || one.Mild {
			break
		}
	}
	if f.Problem != "" {
		return f
	}
	return e.login(ctx, part, conf)
}

// endpoint requests the base of the API, as clients do first.
func (e Examination) endpoint(ctx context.Context, part string, conf upstream.Config, endpoint string) Finding {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(e.endpointTimeout, patience))
	defer cancel()
	at, err := url.Parse(endpoint)
	if err != nil {
		return problem(part, "correct its endpoints", "%v", err)
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: conf.InsecureSkipVerify, Time: e.Now}
	if conf.CAFile != "" {
		if trust.RootCAs, err = textfile.Authorities(conf.CAFile); err != nil {
			return problem(part, "correct its ca_file", "%v", err)
		}
	}
	transport := e.transport(trust)
	if conf.Proxy != nil {
		transport.Proxy = conf.Proxy
	}
	upstream.SeparateProxyTLS(transport)
	traced, withStep := traceSteps(ctx)
	root, _, _ := strings.Cut(at.Path+"/", "/v2/") // what follows is a prefix of repositories
	endpoint = (&url.URL{Scheme: at.Scheme, Host: at.Host, Path: strings.TrimRight(root, "/")}).String()
	res, err := getBy(traced, transport, endpoint+"/v2/")
	if err == nil {
		err = upstream.CheckProxyLogin(transport, res)
	}
	if err != nil {
		why, remedy := explain(at.Host, withStep(err), e.Now())
		return problem(part, remedy, "%s", why)
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusTooManyRequests {
		return mild(problem(part, "wait, because more requests may prolong the limit; this upstream's requests setting lowers the rate",
			"%s is rate limiting this host (429)", endpoint))
	}
	if res.StatusCode == http.StatusLoopDetected {
		return problem(part, loopRemedy, "%s/v2/ responds with %s: the request went round in a loop", endpoint, res.Status)
	}
	if res.StatusCode >= http.StatusInternalServerError && res.StatusCode != http.StatusNotImplemented {
		return e.outage(part, conf, res)
	}
	if res.StatusCode != http.StatusOK && res.StatusCode != http.StatusUnauthorized {
		said, _ := io.ReadAll(io.LimitReader(res.Body, 200)) // for people
		return problem(part, "check its endpoints, which must be the address before /v2/; a proxy in between may be responding instead",
			"%s/v2/ responds with %s, so it is not a registry: %.100q", endpoint, res.Status, strings.TrimSpace(string(said)))
	}
	if there, err := http.ParseTime(res.Header.Get("Date")); err == nil {
		if skew := e.Now().Sub(there); skew.Abs() > maxSkew {
			return problem("clock", "correct this host's clock (timedatectl set-ntp true); otherwise authentication and certificates fail",
				"compared with the clock of %s, this host's is %v %s",
				at.Host, skew.Abs().Round(time.Second), map[bool]string{true: "ahead", false: "behind"}[skew > 0])
		}
	}
	return well(part)
}

// get makes a request without a login, for all or a range of what is there, and follows no redirect.
func (e Examination) get(ctx context.Context, address string, trust *tls.Config) (*http.Response, error) {
	return getBy(ctx, e.transport(trust), address)
}

func (e Examination) transport(trust *tls.Config) *http.Transport {
	dial := e.Dial
	if dial == nil {
		dial = (&net.Dialer{Timeout: patience}).DialContext // with a timeout, it gets past addresses that drop packets
	}
	return &http.Transport{Proxy: upstream.ProxyFromEnvironment, OnProxyConnectResponse: upstream.CheckTunnel, TLSClientConfig: trust,
		DialContext: dial, DisableKeepAlives: true}
}

const userAgent = "tidepool-doctor"

func getBy(ctx context.Context, transport *http.Transport, address string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"User-Agent": {userAgent}}
	client := http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return client.Do(req)
}

// login asks for an image that hardly anybody has. Whatever the registry says of that, it has looked at the login before. Without a login
// it shows whether the token server can be reached, which is often another host.
func (e Examination) login(ctx context.Context, part string, conf upstream.Config) Finding {
	ctx, cancel := context.WithTimeout(ctx, 4*patience)
	defer cancel()
	wait := 3 * patience / 2 // a request that ends by its own timeout says at which step it was
	registries, err := upstream.New([]upstream.Config{conf}, upstream.Options{Dial: e.Dial, Timeouts: upstream.Timeouts{Headers: wait, Stall: wait}})
	if err != nil {
		return problem(part, "correct the configuration", "%v", err)
	}
	defer func() { _ = registries.Close() }() // it only closes connections
	_, err = registries.Resolve(ctx, content.Ref{Registry: conf.Name, Repo: "library/alpine", Kind: content.KindManifest, Tag: "latest"}, content.Whole)
	if conf.CallerTTL == 0 && !errors.Is(err, content.ErrUnavailable) {
		_ = registries.CheckLogin(ctx, conf.Name) // Harbor treats a wrong password as anonymous; the statistics have the result
	}
	stats := registries.Stats()[0]
	if len(stats.Refused) > 0 {
		return problem(part, "put the right password or token in its password_file or docker_config; they are reloaded automatically",
			"it rejects the credentials of %s", strings.Join(stats.Refused, ", "))
	}
	for _, endpoint := range stats.Endpoints {
		for _, a := range endpoint.Accounts {
			if a.Remaining == 0 || !a.Blocked.IsZero() {
				return mild(problem(part, "wait, or use other credentials; cached images are served in the meantime",
					"its pull rate limit is exhausted%s", until(a.Blocked)))
			}
		}
	}
	if errors.Is(err, content.ErrUnavailable) { // the registry is there, as was seen before
		return problem(part, remedyFor(err), "%v", err)
	}
	return well(part)
}

const loopRemedy = "correct this upstream's endpoints, or those of the next cache: they form a loop that leads back to the same server"

// remedyFor returns the remedy for an error of the registry client.
func remedyFor(err error) string {
	if errors.Is(err, content.ErrLooped) {
		return loopRemedy
	}
	if remedy := remedies[stepOf(err)]; remedy != "" && !errors.Is(err, content.ErrBarred) {
		return remedy
	}
	return "correct the cause in this message; credential helpers must be on the server's PATH"
}

func until(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return fmt.Sprintf(", until %s", t.UTC().Format(time.RFC3339))
}
