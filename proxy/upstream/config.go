package upstream

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"time"

	"go.uber.org/zap"
)

// Config is one upstream registry. Only Name must be set.
type Config struct {
	Name string // as image names spell it: "docker.io", "registry.corp:5000"

	// Endpoints are the base URLs of the registry, in the order in which they are asked: mirrors first, the registry
	// itself last. The default is https://Name (for docker.io https://registry-1.docker.io). A path before "/v2" is
	// kept ("https://nexus.corp/repository/docker"). A path after it is put before each repository's name
	// ("https://harbor.corp/v2/hub" requests hub/library/alpine). For another tidepool or proxy.Handler, write
	// "http://HOST/v2/NAME", because without that path it serves from its default registry.
	Endpoints []string

	Credentials []Credential // the first that is not refused is used

	// DockerConfig is a docker config.json to look each endpoint's login up in, credential helpers included; or the directory of one, as
	// Kubernetes mounts a pull secret.
	DockerConfig string

	// DeniedIsMissing says that the registry answers 401 or 403 for what it does not have. It has no effect with CallerTTL.
	DeniedIsMissing bool
	// CallerTTL makes the registry be asked with each client's own login (content.WithLogin), or without one. The value is
	// how long a token made from such a login is used. 0: the credentials above are used.
	CallerTTL time.Duration
	// CallerEndpoint is the host of the only endpoint that gets clients' logins. The others are asked anonymously. "": all get them.
	CallerEndpoint string

	// Realms are token servers that the credentials may be sent to, besides those known to belong to the registry:
	// "auth.corp", "auth.corp:8443", or "http://auth.corp:8080" without TLS.
	Realms []string

	// RedirectHosts are hosts that the registry may redirect to although they have a private address, no TLS, or are
	// resolved by a proxy only: "minio.corp", "minio.corp:9000", "*.cdn.corp", "10.1.0.0/16".
	RedirectHosts []string

	// Proxy returns the proxy for each of this registry's requests, also to its token servers and to where it redirects. nil: as
	// Options.Proxy says.
	Proxy func(*http.Request) (*url.URL, error) `json:"-"`

	CAFile             string // certificates to trust besides the system's (PEM)
	CertFile, KeyFile  string // our own certificate for the endpoints (PEM); read again for each handshake
	ServerCert         string // a server with this certificate is trusted at any address (PEM); read again for each handshake
	InsecureSkipVerify bool   // do not verify the endpoints' certificates; those of realms and redirects are

	Push bool // tokens are requested for pushes too

	Offline bool // nobody is asked, until SetOffline says otherwise

	// Timeout is how long a token, a response or a body's next byte is waited for, if no other request delivers it and the registry still answers
	// health probes; 0: 5 minutes. A probe gets a tenth of it, but at least 30 seconds. Options.Timeouts take precedence.
	Timeout time.Duration

	Fetches int // blob downloads at a time, of which an eighth may be repeated while they are overdue; 0: 64
	// Connections is how many requests for one blob run at a time, where that makes its download faster; 0: 4, 1: never
	// more than one.
	Connections int
	Limit       int64 // bytes of bodies per second, of all downloads together; 0: as fast as they come

	// Reserve is the percentage of a pull limit that is kept for content that is not stored; 0: 10, negative: none.
	Reserve int
	// Shares are the percentages of the pull limit and of Requests that belong to some clients alone, by content.Requester.Share.
	Shares map[string]int
	// Requests limits the rate of requests of any kind to each endpoint and its token server. Zero: the rate is learned
	// from refusals.
	Requests Pace
	// CredentialsTogether allows the next of Credentials to be used when one has no pulls left. Otherwise a credential
	// without pulls is not replaced.
	CredentialsTogether bool
}

// Credential is a login for an upstream's endpoints.
type Credential struct {
	Username     string
	Password     Secret
	PasswordFile string // read again whenever it is needed; the last line break is not part of the password
	Endpoint     string // "host" or "host:port" of the only endpoint it is for; empty: every endpoint of the upstream
	Make         Maker  `json:"-"` // makes the login, in place of a username and a password; it is made again before it ends
}

// Options are common to all upstreams. The zero value works.
type Options struct {
	Offline     bool     // nobody is asked at all, until SetOffline says otherwise
	Hosted      []string // registries of tidepool's own: they are never asked, and have nothing
	AnyUpstream bool     // registries without a Config are asked too, at https://NAME, never at private addresses
	ID          string   // this instance in Via headers, the same as at the client listener, to find loops; empty: "tidepool"
	Version     string   // for the User-Agent; empty: "dev"
	NoProxy     bool     // requests are this program's own, and passed on for nobody: they have no Via header
	Import      bool     // requests are those of tidepool import, see content.ImportHeader
	Inspect     bool     // requests are those of tidepool show, see content.InspectHeader
	Timeouts    Timeouts // zero fields take their defaults

	// Hold is how long a client's request waits for a registry's rate limit; 0: 10 s, negative: it is refused at once.
	Hold time.Duration

	// Uplink returns how many bytes a second may be received from all upstreams together at a time; 0: no limit. nil:
	// never a limit.
	Uplink func(now time.Time) int64

	// IsPriced says that traffic to upstreams costs money. Nothing is then spent only to save time.
	IsPriced bool

	// Proxy returns the proxy for a request. nil: ProxyFromEnvironment, which uses HTTPS_PROXY, HTTP_PROXY and NO_PROXY.
	Proxy func(*http.Request) (*url.URL, error)

	// Dial replaces the network in tests. It is given host names, or with Resolver set, addresses that were checked.
	Dial     func(ctx context.Context, network, addr string) (net.Conn, error)
	Resolver *net.Resolver // nil: the system's

	// Ledger is the result of Registries.Ledger of the last process. If it cannot be read, it is ignored with a warning.
	Ledger []byte

	// Pulled is called for each pull that a registry counts, with the context of its request. Optional.
	Pulled func(ctx context.Context, registry, repo string)

	Counters *Counters // that others have begun; nil: all are 0

	// Trace sends a request by do, and records it under a name as a part of the trace that its context belongs to. nil: nothing is
	// recorded.
	Trace func(req *http.Request, name string, do func(*http.Request) (*http.Response, error)) (*http.Response, error)

	// Waited is called when a request has finished waiting for "authentication" or for a "limit". These periods may overlap. Optional.
	Waited func(ctx context.Context, what string, since time.Time)

	Log *zap.Logger // nil: silence
}

// Timeouts are hard limits, after which a request fails. Those that are 0 leave it to tidepool to tell a slow upstream from a dead one, within
// Config.Timeout. There is no timeout for a whole blob.
type Timeouts struct {
	Connect  time.Duration // for one TCP connection, and for a DNS lookup or a proxy's tunnel; 0: 5 s and 30 s
	TLS      time.Duration // for one handshake; 0: 10 s
	Headers  time.Duration // from a request to the head of its answer; 0: Config.Timeout
	Stall    time.Duration // without a byte of a body; 0: Config.Timeout, but 15 s for uploads, deltas and multiple ranges
	Document time.Duration // for the whole of a manifest, a page of a list or a token; 0: a minute more than Config.Timeout
}

// ConfigError is one fault of a Config.
type ConfigError struct {
	Registry string // the Config's name
	Key      string // the field, as the configuration file spells it, with [0] for the first of several; empty: the whole
	Err      error
}

func (e *ConfigError) Error() string {
	at := "upstreams." + e.Registry
	if e.Key != "" {
		at += "." + e.Key
	}
	return at + ": " + e.Err.Error()
}

func (e *ConfigError) Unwrap() error { return e.Err }
