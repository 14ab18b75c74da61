package netdiag

import (
	"net/http"
	"net/url"
	"strings"
	"sync"

	"golang.org/x/net/http/httpproxy"
)

// ProxyURLError says that an environment variable's proxy URL is malformed. It omits the value, any part of which may be a password.
type ProxyURLError struct{ Variable string }

// ProxyURLRemedy is the remedy for a ProxyURLError.
const ProxyURLRemedy = "percent-encode its credentials: %25 for %, %23 for #, %2F for /, %3F for ?"

func (e *ProxyURLError) Error() string { return e.Variable + " is not a valid URL: " + ProxyURLRemedy }

// FailedStep implements Failure.
func (e *ProxyURLError) FailedStep() Step { return Proxy }

var environmentProxy = sync.OnceValue(func() func(*url.URL) (*url.URL, error) { return strictProxy(*httpproxy.FromEnvironment()) })

// ProxyFromEnvironment is http.ProxyFromEnvironment, except that a malformed URL is a *ProxyURLError for the requests that it applies to.
// net/http would silently connect without the proxy, or take a part of the password for the proxy's address.
func ProxyFromEnvironment(r *http.Request) (*url.URL, error) { return environmentProxy()(r.URL) }

func strictProxy(conf httpproxy.Config) func(*url.URL) (*url.URL, error) {
	malformed := map[string]error{}
	for scheme, value := range map[string]*string{"http": &conf.HTTPProxy, "https": &conf.HTTPSProxy} {
		if hasUnescapedCredentials(*value) {
			malformed[scheme] = &ProxyURLError{strings.ToUpper(scheme) + "_PROXY"}
			*value = "http://malformed.invalid" // never contacted: it only lets NO_PROXY decide
		}
	}
	choose := conf.ProxyFunc()
	return func(target *url.URL) (*url.URL, error) {
		proxy, err := choose(target)
		if proxy != nil && malformed[target.Scheme] != nil {
			return nil, malformed[target.Scheme]
		}
		return proxy, err
	}
}

func hasUnescapedCredentials(proxy string) bool {
	if !strings.Contains(proxy, "@") {
		return false
	}
	if !strings.Contains(proxy, "://") {
		proxy = "http://" + proxy
	}
	u, err := url.Parse(proxy)
	return err != nil || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@")
}
