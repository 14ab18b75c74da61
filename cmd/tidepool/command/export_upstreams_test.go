package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// directoryWith returns a new directory with some files.
func directoryWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func dockerLoginFor(host, password string) string {
	return fmt.Sprintf(`{"auths": {%q: {"username": "dev", "password": %q}}}`, host, password)
}

func registryWithPrivateImage() *origintest.Origin {
	o := origintest.New()
	o.PutImage("team/public", "1", origintest.Spec{})
	o.PutImage("team/private", "1", origintest.Spec{Seed: 1})
	o.RequireToken(origintest.TokenServer{})
	o.Account("dev", "secret")
	o.Private("team/private")
	return o
}

// withPassword matches the requests that carry one.
var withPassword = origintest.Where(func(r *origintest.Request) bool { return strings.HasPrefix(r.Header.Get("Authorization"), "Basic ") })

func TestExportFromUpstreamsUsesDockerLogin(t *testing.T) {
	testenv.Slow(t)
	o := registryWithPrivateImage()
	registry := origintest.ServeTLS(t, o, origintest.TLS{})
	host := strings.TrimPrefix(registry.URL, "https://")
	valid := dockerLoginFor(host, "secret")
	stale := dockerLoginFor(host, "expired")
	const noHelper = `{"credsStore": "not-installed"}`
	private := host + "/team/private:1"
	public := host + "/team/public:1"
	configured := func(more string) string {
		return fmt.Sprintf("upstreams: {r.test: {endpoints: [%q], ca_file: ca.pem, %s}}", registry.URL, more)
	}
	for name, c := range map[string]struct {
		config, docker, args, failure string
		sendsPassword                 bool
	}{
		"an unconfigured registry":     {"", valid, private, "", true},
		"a configured registry":        {configured(""), valid, "r.test/team/private:1", "", true},
		"access: caller":               {configured("access: caller"), valid, "r.test/team/private:1", "", true},
		"the flag":                     {"", stale, private + " --docker-config valid.json", "", true},
		"the flag with a missing file": {"", valid, public + " --docker-config none.json", "none.json", false},
		"configured credentials win":   {configured("docker_config: valid.json"), stale, "r.test/team/private:1", "", true},
		"a mirror of the registry":     {configured(""), dockerLoginFor("r.test", "secret"), "r.test/team/public:1", "", false},
		"another port":                 {"", dockerLoginFor("127.0.0.1", "secret"), public, "", false},
		"stale, public":                {"", stale, public, "", true},
		"stale, private":               {"", stale, private, "docker login", true},
		"no helper, public":            {"", noHelper, public, "", false},
		"no helper, private":           {"", noHelper, private, "docker-credential-not-installed", false},
		"a corrupt file":               {"", "{", public, "", false},
		"any_upstream: false":          {"any_upstream: false", valid, public, "not an upstream", false},
		"well_known: false":            {"well_known: false\nupstreams: {docker.io: {}}", valid, public, "not an upstream", false},
	} {
		t.Run(name, func(t *testing.T) {
			dir := directoryWith(t, map[string]string{
				"config.json": c.docker, "valid.json": valid, "config.yaml": c.config + "\n", "ca.pem": string(registry.CA.PEM()),
			})
			t.Chdir(dir)
			t.Setenv("HOME", dir)
			t.Setenv("DOCKER_CONFIG", dir)
			o.Forget()
			code, out, errs := typed(t, strings.Fields("export --from upstreams --config config.yaml --ca-file ca.pem -o site.tar "+c.args)...)
			if (code == 0) != (c.failure == "") || !strings.Contains(errs, c.failure) {
				t.Errorf("got exit code %d and %s%s, want the failure %q", code, out, errs, c.failure)
			}
			if n := o.Count(withPassword); (n > 0) != c.sendsPassword || n > 2 {
				t.Errorf("%d requests had a password, want one or two: %t", n, c.sendsPassword)
			}
		})
	}
}

func TestFailingDockerLoginDoesNotBlockPublicImages(t *testing.T) {
	testenv.Slow(t)
	for _, status := range []int{400, 403, 500} {
		o := registryWithPrivateImage()
		o.When(withPassword).Status(status)
		url := origintest.Serve(t, o).URL
		dir := directoryWith(t, map[string]string{"config.json": dockerLoginFor(url, "secret"),
			"config.yaml": fmt.Sprintf("upstreams: {r.test: {endpoints: [%q]}}", url)})
		t.Chdir(dir)
		t.Setenv("HOME", dir)
		t.Setenv("DOCKER_CONFIG", dir)
		code, _, errs := typed(t, "export", "--from", "upstreams", "--config", "config.yaml", "-o", "site.tar", "r.test/team/public:1")
		if n := o.Count(withPassword); code != 0 || n < 1 || n > 2 {
			t.Errorf("logins get %d: exit code %d after %d logins, want 0 after one or two; %s", status, code, n, errs)
		}
	}
}

func TestStaleDockerLoginDoesNotLockTheAccount(t *testing.T) {
	testenv.Slow(t)
	const images = 12
	for name, c := range map[string]struct {
		password             string
		arrange              func(*origintest.Origin)
		succeeds             bool
		minLogins, maxLogins int
	}{
		"public images":  {"expired", func(*origintest.Origin) {}, true, 1, 1},
		"private images": {"expired", func(o *origintest.Origin) { o.Private("team/app0", "team/app1", "team/app2", "team/app3") }, false, 1, 1},
		// No image is public here. The second request finds out whether the account or the repository is denied.
		"basic authentication": {"expired", (*origintest.Origin).RequireBasic, false, 1, 2},
		// A 403 may be about the repository, so the requests that are already waiting still try.
		"an ambiguous refusal": {"expired", func(o *origintest.Origin) { o.When(withPassword).Status(403) }, true, 1, 4},
		"one denied repository": {"secret", func(o *origintest.Origin) {
			o.Private("team/app11")
			o.When(withPassword).Status(403).Once()
		}, true, 2, images},
	} {
		t.Run(name, func(t *testing.T) {
			o := registryWithPrivateImage()
			c.arrange(o)
			url := origintest.Serve(t, o).URL
			dir := directoryWith(t, map[string]string{"config.json": dockerLoginFor(url, c.password),
				"config.yaml": fmt.Sprintf("upstreams: {r.test: {endpoints: [%q]}}", url)})
			t.Chdir(dir)
			t.Setenv("HOME", dir)
			t.Setenv("DOCKER_CONFIG", dir)
			args := strings.Fields("export --from upstreams --config config.yaml -o site.tar")
			for i := range images {
				o.PutImage(fmt.Sprint("team/app", i), "1", origintest.Spec{Seed: uint64(i)})
				args = append(args, fmt.Sprintf("r.test/team/app%d:1", i))
			}
			code, _, errs := typed(t, args...)
			if n := o.Count(withPassword); (code == 0) != c.succeeds || n < c.minLogins || n > c.maxLogins {
				t.Errorf("exit code %d after %d logins, want success: %t, after %d to %d; %s", code, n, c.succeeds, c.minLogins, c.maxLogins, errs)
			}
		})
	}
}

func TestUnusedDockerLoginDoesNotSerializeAnExport(t *testing.T) {
	o := origintest.New()
	url := origintest.Serve(t, o).URL
	dir := directoryWith(t, map[string]string{"config.json": dockerLoginFor(url, "secret"),
		"config.yaml": fmt.Sprintf("upstreams: {r.test: {endpoints: [%q]}}", url)})
	t.Chdir(dir)
	t.Setenv("HOME", dir)
	t.Setenv("DOCKER_CONFIG", dir)
	args := strings.Fields("export --from upstreams --config config.yaml -o site.tar")
	for i := range 3 {
		o.PutImage(fmt.Sprint("team/app", i), "1", origintest.Spec{Seed: uint64(i)})
		args = append(args, fmt.Sprintf("r.test/team/app%d:1", i))
	}
	hanging := o.When(origintest.Manifest).Hang()
	overlapped := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second) // sooner than a hanging request is repeated
		defer cancel()
		overlapped <- o.Await(ctx, 2, origintest.Manifest)
		hanging.Release()
	}()
	if code, _, errs := typed(t, args...); code != 0 {
		t.Errorf("exit code %d, want 0; %s", code, errs)
	}
	if err := <-overlapped; err != nil {
		t.Errorf("want a second request while the first one hangs: %v", err)
	}
}

func TestDockerLoginIsNotSentUnencrypted(t *testing.T) {
	o := registryWithPrivateImage()
	o.RequireBasic()
	proxy := origintest.Serve(t, o).URL // It responds for any host.
	for _, isAllowed := range []bool{false, true} {
		dir := directoryWith(t, map[string]string{"config.json": dockerLoginFor("r.test", "secret"),
			"config.yaml": fmt.Sprintf("upstreams: {r.test: {endpoints: ['http://r.test'], proxy: %q, cleartext_login: %t}}", proxy, isAllowed)})
		t.Chdir(dir)
		t.Setenv("HOME", dir)
		t.Setenv("DOCKER_CONFIG", dir)
		_, _, errs := typed(t, "export", "--from", "upstreams", "--config", "config.yaml", "-o", "site.tar", "r.test/team/private:1")
		if n := o.Count(withPassword); (n > 0) != isAllowed || o.Count() == 0 {
			t.Errorf("%d of %d requests had a password, want some: %t; %s", n, o.Count(), isAllowed, errs)
		}
	}
}

func TestServerIgnoresDockerLogin(t *testing.T) {
	o := registryWithPrivateImage()
	url := origintest.Serve(t, o).URL
	t.Setenv("DOCKER_CONFIG", directoryWith(t, map[string]string{"config.json": dockerLoginFor(url, "secret")}))
	running(t, url, "")
	if code, out, errs := typed(t, "warm", "team/private:1"); code == 0 || o.Count(origintest.Token) == 0 || o.Count(withPassword) > 0 {
		t.Errorf("got exit code %d and %s%s, want an anonymous request that fails", code, out, errs)
	}
}
