package upstream

import (
	"net/url"
	"strings"
	"testing"

	"golang.org/x/net/http/httpproxy"
)

func TestMalformedProxyIsAnErrorWhereItApplies(t *testing.T) {
	for _, password := range []string{"hunter%zz", "hunter#2", "hunter/2", "12/hunter", "hunter?2", "a@hunter/2"} {
		choose := strictProxy(httpproxy.Config{HTTPSProxy: "http://ann:" + password + "@proxy.test:3128", NoProxy: "inside.test"})
		_, err := choose(&url.URL{Scheme: "https", Host: "registry.test"})
		if failedStep(stepConnection, err) != stepProxy || !strings.Contains(err.Error(), "HTTPS_PROXY") || strings.Contains(err.Error(), "hunter") {
			t.Errorf("password %q: got %v, want a proxy error that names the variable and not the password", password, err)
		}
		for _, direct := range []*url.URL{{Scheme: "https", Host: "inside.test"}, {Scheme: "http", Host: "registry.test"}} {
			if proxy, err := choose(direct); proxy != nil || err != nil {
				t.Errorf("password %q, %v: got %v and %v, want a direct connection", password, direct, proxy, err)
			}
		}
	}
}

func TestValidProxiesAreUsed(t *testing.T) {
	for _, value := range []string{"proxy.test:3128", "ann:a%2Fb@proxy.test:3128", "http://ann:a@b@proxy.test:3128/"} {
		proxy, err := strictProxy(httpproxy.Config{HTTPSProxy: value})(&url.URL{Scheme: "https", Host: "registry.test"})
		if err != nil || proxy.Host != "proxy.test:3128" {
			t.Errorf("%s: got %v and %v, want proxy.test:3128", value, proxy, err)
		}
	}
}
