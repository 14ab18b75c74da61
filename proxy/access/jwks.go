package access

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cache/base/merge"
	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// jwksClient fetches the keys of a token issuer from a URL when a request needs them.
type jwksClient struct {
	name string
	Issuer
	log     *zap.Logger
	known   merge.Renewals[string, []key]
	failing atomic.Bool
}

const (
	// Kubernetes allows its key list to be cached for this time.
	keysTTL = time.Hour
	// If the issuer cannot be reached, its last keys are used for this time. Some of them may have been revoked.
	keysMaxAge = 24 * time.Hour
	// An unknown key may be new, but clients can send any key ID. So unknown keys cause at most one fetch in this time.
	unknownKeyInterval = time.Minute
	// After a failure, requests fail at once for this time, so that they do not all wait for an issuer that is down.
	fetchRetryInterval = 10 * time.Second
	// The maximum time that a request waits for the keys.
	fetchTimeout = 5 * time.Second
)

func newJWKSClient(name string, i Issuer, log *zap.Logger) *jwksClient {
	return &jwksClient{name: name, Issuer: i, log: log, known: merge.Renewals[string, []key]{
		Fresh: keysTTL, Pause: unknownKeyInterval, Retry: fetchRetryInterval}}
}

// find returns the issuer's keys. It fetches them if they are not known, too old, or do not include key ID kid.
func (f *jwksClient) find(ctx context.Context, kid string) ([]key, error) {
	keys, _, err := f.known.Get(ctx, "", func(known []key) bool { return anyFits(known, kid) }, f.renew)
	return keys, err
}

// renew fetches the keys and logs the first failure in a row.
func (f *jwksClient) renew(ctx context.Context) ([]key, time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	asked := time.Now()
	keys, err := f.fetch(ctx)
	if err == nil {
		f.failing.Store(false)
		return keys, asked.Add(keysMaxAge), nil
	}
	if !f.failing.Swap(true) {
		f.log.Warn("cannot fetch the keys of a token issuer; trying again when they are needed", zap.String("issuer", f.name), zap.Error(err))
	}
	return nil, asked, unavailable{err}
}

// fetch downloads the keys. It follows no redirects, because only the configuration may decide where keys come from and
// where the token is sent.
func (f *jwksClient) fetch(ctx context.Context) (keys []key, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("the keys of access.issuers.%s: %w", f.name, err)
		}
	}()
	from := f.KeysURL
	if from == "" {
		if from, err = f.discover(ctx); err != nil {
			return nil, err
		}
	}
	text, err := f.get(ctx, from)
	if err != nil {
		return nil, err
	}
	if keys, err = parseKeys(text); err != nil {
		return nil, fmt.Errorf("%s: %w", from, err)
	}
	return keys, nil
}

// discover returns the address of the keys from the issuer's description (OpenID Connect Discovery 1.0).
func (f *jwksClient) discover(ctx context.Context) (string, error) {
	from := strings.TrimSuffix(f.Issuer.Issuer, "/") + "/.well-known/openid-configuration"
	text, err := f.get(ctx, from)
	if err != nil {
		return "", err
	}
	var doc struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		return "", fmt.Errorf("%s is not an OIDC discovery document: %w", from, err)
	}
	if doc.Issuer != f.Issuer.Issuer || !strings.HasPrefix(doc.Keys, "https://") {
		return "", fmt.Errorf("%s describes the issuer %q with keys at %q: expected %q and an https URL", from, doc.Issuer, doc.Keys, f.Issuer.Issuer)
	}
	if keys, err := url.Parse(doc.Keys); err == nil && f.TokenFile != "" && keys.Path == kubernetesKeys {
		return strings.TrimSuffix(f.Issuer.Issuer, "/") + kubernetesKeys, nil
	}
	return doc.Keys, nil
}

// kubernetesKeys is where a Kubernetes API server has its keys. It names them at the address of one server, and wants a token there,
// which must go only to the configured host.
const kubernetesKeys = "/openid/v1/jwks"

// get requests a document. The token goes only to the host that the configuration names.
func (f *jwksClient) get(ctx context.Context, from string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", "application/jwk-set+json, application/json")
	if configured, err := url.Parse(cmp.Or(f.KeysURL, f.Issuer.Issuer)); f.TokenFile != "" && err == nil && configured.Host == req.URL.Host {
		token, err := readFile(f.TokenFile)
		if err != nil {
			return nil, err
		}
		req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(textfile.Secret(token)))
	}
	transport, err := f.transport()
	if err != nil {
		return nil, err
	}
	client := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	res, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", from, res.Status)
	}
	return textfile.ReadAll(res.Body, maxFile)
}

// transport returns a new transport for each fetch. There is about one per hour, and CAFile may have changed.
func (f *jwksClient) transport() (*http.Transport, error) {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12}}
	if f.CAFile == "" {
		return t, nil
	}
	var err error
	t.TLSClientConfig.RootCAs, err = textfile.Authorities(f.CAFile)
	return t, err
}
