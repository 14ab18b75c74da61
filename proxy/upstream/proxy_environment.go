package upstream

import (
	"net/http"
	"net/url"
	"strings"
	"sync"

	"golang.org/x/net/http/httpproxy"
)

// proxyURLError says that an environment variable's proxy URL is malformed. It omits the value, any part of which may be a password.
type proxyURLError struct{ variable string }

func (e *proxyURLError) Error() string {
	problem, remedy := e.Explain()
	return problem + ": " + remedy
}

// Explain returns the two parts of the message, which tidepool doctor shows separately.
func (e *proxyURLError) Explain() (problem, remedy string) {
	return e.variable + " is not a valid URL", "percent-encode its credentials: %25 for %, %23 for #, %2F for /, %3F for ?"
}

var environmentProxy = sync.OnceValue(func() func(*url.URL) (*url.URL, error) { return strictProxy(*httpproxy.FromEnvironment()) })

// ProxyFromEnvironment is the default of Options.Proxy. It is like http.ProxyFromEnvironment, except that a URL with unescaped credentials
// is an error for the requests that it applies to. net/http would silently connect without the proxy, or take a part of the password for
// the proxy's address.
func ProxyFromEnvironment(r *http.Request) (*url.URL, error) { return environmentProxy()(r.URL) }

func strictProxy(conf httpproxy.Config) func(*url.URL) (*url.URL, error) {
	malformed := map[string]error{}
	for scheme, value := range map[string]*string{"http": &conf.HTTPProxy, "https": &conf.HTTPSProxy} {
		if hasUnescapedCredentials(*value) {
			malformed[scheme] = &proxyURLError{strings.ToUpper(scheme) + "_PROXY"}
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
