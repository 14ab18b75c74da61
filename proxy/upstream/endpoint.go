package upstream

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/breaker"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/quota"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/ratelimit"
	"github.com/tidepool-oci/tidepool/proxy/upstream/internal/share"
)

// endpoint is one address of a registry. A fetch passes its breaker, each of the fetch's logins its quota, and each HTTP request its limiter.
// Every part has a lock of its own.
type endpoint struct {
	base   *url.URL // without "/v2" and what follows it
	prefix string   // put before repositories: "hub/" where the configured path was /v2/hub
	origin origin
	push   bool // tokens are to allow pushes too

	breaker            *breaker.Breaker
	quota              *quota.Quota
	limiter            *ratelimit.Limiter
	central            atomic.Pointer[centralRate] // nil: the limiter has this member's part of the rate
	isDividedElsewhere atomic.Bool                 // another member has reported who uses its limits
	shares             *share.Policy               // of the quota and the limiter
	smallSlots         lanes

	probeTarget  atomic.Pointer[content.Ref]
	demotedUntil atomic.Pointer[time.Time]
	denials      denialVerdict
	blobs        blobHealth

	anonymousDenials denialVerdict // for the anonymous requests of inquiries

	learned
	renewals tokenRenewals
	meter    meter
}

// parseEndpoint splits a configured URL into an endpoint's base and prefix.
func parseEndpoint(s string) (base *url.URL, prefix string, err error) {
	u, err := webURL(s)
	switch {
	case err != nil:
		return nil, "", err
	case u.RawQuery != "" || u.Fragment != "":
		return nil, "", errors.New("the URL of an endpoint must end with its path")
	}
	path := strings.TrimRight(u.Path, "/")
	if before, after, ok := strings.Cut(path+"/", "/v2/"); ok {
		path = before
		prefix = after
	}
	return &url.URL{Scheme: originOf(u).scheme, Host: u.Host, Path: path}, prefix, nil
}

func (c *registryClient) newEndpoint(base *url.URL, rate Pace) *endpoint {
	e := &endpoint{base: base, origin: originOf(base), smallSlots: newLanes(maxSmallRequests)}
	e.shares = &share.Policy{Registry: c.name, Reserve: c.conf.Reserve, Shares: c.conf.Shares, Log: c.shared.Log}
	e.quota = quota.New(base.String(), e.shares, c.shared.signalSpending)
	e.limiter = ratelimit.New(ratelimit.Rate(rate), e.shares)
	e.breaker = breaker.New(c.shared.closing, breaker.Config{
		Registry: c.name, Endpoint: e.origin.String(), Log: c.shared.Log,
		Probe: func(ctx context.Context) breaker.Result { return c.probe(ctx, e) }, ProbeTimeout: c.deadlines.probe,
	})
	e.denials.log = c.shared.Log.WithLazy(zap.String("registry", c.name), zap.Stringer("endpoint", e.origin))
	e.denials.judging = make(semaphore, 1)
	e.anonymousDenials.log = e.denials.log.WithLazy(zap.Bool("anonymous", true))
	e.anonymousDenials.judging = make(semaphore, 1)
	return e
}

// url returns the URL of a resource of repo: tail is "manifests/latest", "blobs/sha256:…" or "tags/list".
func (e *endpoint) url(repo, tail, query string) *url.URL {
	u := *e.base
	u.Path += "/v2/"
	if tail != "" {
		u.Path += e.prefix + repo + "/" + tail
	}
	u.RawQuery = query
	return &u
}

// scope returns the scope to request from a token server: to pull q's repository, and with push to push it, whatever
// else the registry proposes. Without a repository it is empty.
func (e *endpoint) scope(q query) string {
	if q.repo == "" {
		return ""
	}
	scope := "repository:" + e.called(q.repo) + ":pull"
	if q.tail == "tags/list" && AzureHosts.MatchString(e.origin.host) { // Azure's scope maps grant tag lists separately.
		scope += ",metadata_read"
	}
	if e.push {
		scope += ",push"
	}
	if q.method == http.MethodDelete && q.write.to == nil { // and not an upload
		scope += ",delete"
	}
	if q.from != "" {
		scope += " repository:" + q.from + ":pull"
	}
	return scope
}
