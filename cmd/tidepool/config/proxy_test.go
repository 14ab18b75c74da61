package config_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

func withProxy(value string) string {
	return "well_known: false\nupstreams:\n  docker.io:\n    proxy: " + value + "\n"
}

func TestProxyAsTyped(t *testing.T) {
	for _, c := range []struct{ typed, used, shown string }{
		{"http://proxy.corp:3128", "http://proxy.corp:3128", "http://proxy.corp:3128"},
		{"proxy.corp:3128", "http://proxy.corp:3128", "http://proxy.corp:3128"},
		{"HTTPS://proxy.corp/", "https://proxy.corp", "https://proxy.corp"},
		{"socks5://[::1]:1080", "socks5://[::1]:1080", "socks5://[::1]:1080"},
		{"ann:s3cret@10.0.0.1:8080", "http://ann:s3cret@10.0.0.1:8080", "http://***@10.0.0.1:8080"},
		{`http://CORP\ann:s3cret#/?@:@proxy:80`, "http://CORP%5Cann:s3cret%23%2F%3F%40%3A@proxy:80", "http://***@proxy:80"},
		{"http://ann%40corp:s3cret%25@proxy:80", "http://ann%40corp:s3cret%25@proxy:80", "http://***@proxy:80"},
		{"http://s3cret@proxy:80", "http://s3cret:@proxy:80", "http://***@proxy:80"},
		{"Off", "<nil>", "off"},
	} {
		byVariable := config.Inputs{Env: []string{"TIDEPOOL_PROXY_DOCKER_IO=" + c.typed}}
		for text, in := range map[string]config.Inputs{withProxy(c.typed): {}, withProxy("http://other:1"): byVariable} {
			l, err := load(t, text, in)
			if err != nil || len(l.Warnings) > 0 {
				t.Fatalf("%s: %v %q", c.typed, err, l.Warnings)
			}
			used, err := l.RegistryConfigs()[0].Proxy(nil)
			if shown := value(t, l, "upstreams.docker.io.proxy").Value; err != nil || fmt.Sprint(used) != c.used || shown != c.shown {
				t.Errorf("%s: %v is used and %s is shown: %v", c.typed, used, shown, err)
			}
			if all := fmt.Sprintf("%v %+v", l.Values(), *l.Upstreams["docker.io"]); strings.Contains(all, "s3cret") || strings.Contains(all, "ann") {
				t.Errorf("the login is shown: %s", all)
			}
		}
	}
}

func TestProxyRefused(t *testing.T) {
	for typed, want := range map[string]string{
		"none": "or off for none", "false": "or off for none", "true": "with its port", "proxy.corp": "with its port", `""`: "not the URL",
		"ftp://ann:s3cret@proxy:21": "begins with http://", "socks4://proxy:1080": "begins with http://",
		"http://ann:s3cret@proxy:99999": "1 to 65535", "http://proxy:0": "1 to 65535",
		"http://ann:s3cret": "not the URL", "proxy:3128:ann:s3cret": "not the URL", "http:/proxy:3128": "not the URL", "http://": "not the URL",
		"http://a:1,http://b:2": "one proxy", "http://ann:s3cret@proxy:3128/path": "without a path",
		"http://wpad.corp/proxy.pac": "PAC file", "${HTTPS_PROXY}": "variables are not replaced",
		"http://ann:s3cret%@proxy:3128": "%25", "http://***@proxy:3128": "the real one",
		"“http://ann:s3cret@proxy:3128”": "typographic quotation marks", "{url: 'http://ann:s3cret@proxy:3128'}": "expected one value",
		"off\n    proxi: http://ann:s3cret@proxy:3128":                  "did you mean proxy?",
		"off\nproxy: http://ann:s3cret@proxy:3128":                      "upstreams.NAME.proxy",
		"off\n  a.corp: {type: hosted, proxy: 'ann:s3cret@proxy:3128'}": "leave this out",
	} {
		_, err := load(t, withProxy(typed), config.Inputs{})
		if err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), "c.yaml:") || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v; want %q", typed, err, want)
		}
	}
	_, err := load(t, "{}", config.Inputs{Env: []string{"TIDEPOOL_PROXY_GHCR_IO=none"}})
	if err == nil || !strings.HasPrefix(err.Error(), "$TIDEPOOL_PROXY_GHCR_IO: write the proxy") {
		t.Error(err)
	}
}

// An upstream with proxy: off is asked directly, and one without the key through the proxy of all.
func TestProxyOff(t *testing.T) {
	o := origintest.New()
	o.PutImage("app", "1", origintest.Spec{})
	text := fmt.Sprintf("upstreams: {a.test: {endpoints: %q, proxy: off}, b.test: {endpoints: %[1]q}}", origintest.Serve(t, o).URL)
	l, err := load(t, text, config.Inputs{})
	if err != nil {
		t.Fatal(err)
	}
	registries, err := upstream.New(l.RegistryConfigs(), upstream.Options{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: deadAddress(t)})})
	if err != nil {
		t.Fatal(err)
	}
	defer registries.Close()
	ref := content.Ref{Registry: "a.test", Repo: "app"}.Tagged("1")
	if _, err := registries.Resolve(t.Context(), ref, content.Whole); err != nil {
		t.Error(err)
	}
	ref.Registry = "b.test"
	if _, err := registries.Resolve(t.Context(), ref, content.Whole); err == nil || !strings.Contains(err.Error(), "cannot connect to its proxy") {
		t.Error(err)
	}
}

// deadAddress returns an address of loopback that refuses connections.
func deadAddress(t *testing.T) string { return strings.TrimPrefix(origintest.Dead(t), "http://") }
