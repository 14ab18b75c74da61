package command

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// companyProxy starts a proxy for one login, whose tunnels all lead to one address. Its refusals repeat the login, as some do.
func companyProxy(t *testing.T, login, to string) (addr string) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got, _ := base64.StdEncoding.DecodeString(strings.TrimPrefix(r.Header.Get("Proxy-Authorization"), "Basic "))
		if string(got) != login {
			http.Error(w, "refused: "+string(got), http.StatusProxyAuthRequired)
			return
		}
		there, err := net.Dial("tcp", to)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer there.Close()
		here, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer here.Close()
		_, _ = io.WriteString(here, "HTTP/1.1 200 OK\r\n\r\n")
		go func() {
			_, _ = io.Copy(there, here)
			_ = there.Close()
		}()
		_, _ = io.Copy(here, there)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// TestProxyOfAnUpstream has a registry whose endpoint, token server and store can be reached only through a proxy with a login.
func TestProxyOfAnUpstream(t *testing.T) {
	testenv.Slow(t)
	endpoint, realm, store := deadAddress(t), deadAddress(t), deadAddress(t)
	o := origintest.New()
	img := o.PutImage(repo, "1", origintest.Spec{})
	o.RequireToken(origintest.TokenServer{Realm: "https://" + realm + "/token"})
	o.RedirectBlobs("https://"+store, time.Hour)
	registry := origintest.ServeTLS(t, o, origintest.TLS{})
	proxy := companyProxy(t, `CORP\marked-user:marked/word`, registry.Addr())

	dir := t.TempDir()
	file, ca := filepath.Join(dir, "config.yaml"), write(t, filepath.Join(dir, "ca.pem"), string(registry.CA.PEM()))
	listen, admin := "127.0.0.1:0", "127.0.0.1:0"
	configure := func(scheme, proxy string) config.Config {
		t.Helper()
		write(t, file, fmt.Sprintf("{listen: %q, admin: %q, data: %s/data, disk: 1GiB, well_known: false, upstreams: {docker.io: "+
			"{endpoints: '%s://%s', realm: %q, redirect_hosts: %q, ca_file: %s, proxy: '%s'}}}",
			listen, admin, dir, scheme, endpoint, realm, store, ca, proxy))
		loaded, err := config.Load(config.Inputs{File: file})
		if err != nil {
			t.Fatal(err)
		}
		return loaded.Config
	}
	core, logged := observer.New(zap.DebugLevel)
	s, err := server.Start(t.Context(), configure("https", proxy), zap.New(core), server.Environment{Build: cli.Build()})
	if err != nil {
		t.Fatal(err)
	}
	stop := sync.OnceValue(func() error { return s.Stop(context.WithoutCancel(t.Context())) })
	t.Cleanup(func() { _ = stop() })
	listen, admin = s.Addr.String(), s.AdminAddr.String()
	t.Setenv("TIDEPOOL_CONFIG", file)
	t.Setenv("TIDEPOOL_SERVER", "http://"+admin)

	var shown strings.Builder
	show := func(line ...string) string {
		_, out, errs := says(t.Context(), line...)
		shown.WriteString(out + errs)
		return out + errs
	}
	reload := func(scheme, proxy string) {
		t.Helper()
		if _, err := s.Reload(configure(scheme, proxy)); err != nil {
			t.Fatal(err)
		}
	}
	for i, c := range []struct{ scheme, proxy, want string }{
		{"https", proxy, "add credentials to its URL"},
		{"https", "marked-user:marked-wrong@" + proxy, "correct the credentials in its URL"},
		{"http", "marked-user:marked-wrong@" + proxy, "the proxy " + proxy + " returned 407"},
		{"https", "https://marked-user:marked-wrong@" + proxy, "http:// in the"},
		{"https", "marked-user:marked-wrong@" + deadAddress(t), " proxy"},
	} {
		reload(c.scheme, c.proxy)
		res, err := http.Get(fmt.Sprintf("http://%s/v2/%s/manifests/new%d", listen, repo, i))
		if err != nil {
			t.Fatal(err)
		}
		refusal, _ := io.ReadAll(res.Body)
		_ = res.Body.Close()
		shown.Write(refusal)
		for who, text := range map[string]string{"a client": string(refusal), "doctor": show("doctor")} {
			if !strings.Contains(text, c.want) {
				t.Errorf("with %s, %s is not told %q: %s", c.proxy, who, c.want, text)
			}
		}
		show("status")
		show("status", "--output", "json")
	}

	reload("https", `http://CORP\marked-user:marked/word@`+proxy)
	pull(t, s, "1", img)
	if text := show("doctor"); strings.Contains(text, "for "+endpoint) || !strings.Contains(text, "upstream docker.io") {
		t.Errorf("doctor: %s", text)
	}
	o.Forget()
	if code, out, errs := says(t.Context(), "export", "--from", "upstreams", "-o", filepath.Join(dir, "site.tar"), repo+":1"); code != 0 {
		t.Errorf("export: %s%s", out, errs)
	}
	for _, host := range []string{endpoint, realm, store} {
		if o.Count(origintest.Host(host)) == 0 {
			t.Errorf("export has not asked %s", host)
		}
	}
	if text := show("config", "show", file) + show("config", "show", file, "--output", "json"); strings.Count(text, "http://***@"+proxy) != 2 {
		t.Errorf("config show: %s", text)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	for _, line := range logged.All() {
		fmt.Fprintln(&shown, line.Message, line.ContextMap())
	}
	for line := range strings.Lines(shown.String()) {
		if strings.Contains(line, "marked-") || strings.Contains(line, "marked/") || strings.Contains(line, "marked%") {
			t.Errorf("the login is shown: %s", line)
		}
	}
}

// deadAddress returns an address of loopback that refuses connections.
func deadAddress(t *testing.T) string { return strings.TrimPrefix(origintest.Dead(t), "http://") }
