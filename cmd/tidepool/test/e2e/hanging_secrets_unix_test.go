//go:build unix

package e2e

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// Opening a named pipe blocks like a file on a volume that hangs.
func TestSecretFilesThatHangBlockNothing(t *testing.T) {
	t.Parallel()
	files := newGate(t)
	origin := origintest.New()
	origin.Account("puller", "upstream-password", "app")
	origin.Private("app")
	origin.RequireBasic()
	hash, err := bcrypt.GenerateFromPassword([]byte("client-password"), bcrypt.MinCost)
	must(t, err)
	secrets := []string{
		files.file("server", "client.cert"), files.file("server", "client.key"),
		mustWrite(t, files.file("users"), "ann:"+string(hash)), mustWrite(t, files.file("password"), "upstream-password"),
	}
	config := fmt.Sprintf("default_upstream: reg.test\nupstreams: {reg.test: {endpoints: [%q], credentials: [{username: puller, password_file: %q}]}}\n"+
		"access: {tls_cert: %q, tls_key: %q, htpasswd: %q, rules: [{who: 'user:ann', may: pull}, {who: anyone, may: admin}]}",
		origintest.Serve(t, origin).URL, secrets[3], secrets[0], secrets[1], secrets[2])
	p := serve(t, "--config", mustWrite(t, files.file("config.yaml"), config))
	for _, name := range secrets {
		must(t, syscall.Mkfifo(name+".pipe", 0o600))
		must(t, os.Rename(name+".pipe", name))
	}

	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: files.ca.Pool()}, DisableKeepAlives: true}
	request := func(method, url, body string) (status int, text string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
		must(t, err)
		req.SetBasicAuth("ann", "client-password")
		req.Header.Set("Content-Type", "application/json")
		res, err := (&http.Client{Transport: transport, Timeout: patience}).Do(req)
		must(t, err)
		defer res.Body.Close()
		all, err := io.ReadAll(res.Body)
		must(t, err)
		return res.StatusCode, string(all)
	}
	wantOK := func(method, url, body string) {
		t.Helper()
		if status, text := request(method, url, body); status != http.StatusOK {
			t.Fatalf("%s %s: %d %s, want 200", method, url, status, text)
		}
	}
	pull := func(tag string) {
		t.Helper()
		origin.PutImage("app", tag, origintest.Spec{})
		wantOK(http.MethodGet, "https://"+p.addr+"/v2/app/manifests/"+tag, "")
	}
	pull("before-the-reload")
	wantOK(http.MethodPost, "http://"+p.admin+"/api/v1/reload", "{}")
	pull("after-the-reload")
	wantOK(http.MethodGet, "http://"+p.admin+"/metrics", "")
	if !programtest.Ready(p.admin) {
		t.Error("the server is not ready, want it to serve with the last content")
	}
	for _, name := range secrets {
		eventually(t, "health names "+name, func() bool {
			_, health := request(http.MethodGet, "http://"+p.admin+"/healthz?verbose", "")
			return strings.Contains(health, name)
		})
	}
	must(t, p.Stop())
}
