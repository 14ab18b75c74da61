package doctor_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/doctor"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/proxy/access/accounts"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// announce gives the server users and an access.url, and TLS if the certificate has a name. cache.test resolves to the server.
func (p *patient) announce(url, certifiedName string) {
	p.dial["cache.test"] = p.replace["LISTEN"]
	files := "htpasswd: " + p.write("users", "")
	if certifiedName != "" {
		cert, key := certificate(p.t, certifiedName, false)
		files += ", tls_cert: " + p.write("tls.crt", cert) + ", tls_key: " + p.write("tls.key", key)
	}
	p.config += fmt.Sprintf("access: {url: %q, pull_private: anyone, %s}\n", url, files)
}

func TestFailsWheneverAClientWould(t *testing.T) {
	t.Parallel()
	const image = "corp.test/team/app:1"
	forgetURL := func(e *doctor.Examination) { e.Config.Access.URL = config.Endpoint{} }
	for name, c := range map[string]struct {
		arrange func(*patient)
		cause   string // "": pulls work
	}{
		"plain HTTP":           {func(p *patient) { p.announce("http://cache.test", "") }, ""},
		"TLS":                  {func(p *patient) { p.announce("https://cache.test", "cache.test") }, ""},
		"http:// with TLS":     {func(p *patient) { p.announce("http://cache.test", "cache.test") }, "as a port with TLS does"},
		"https:// without TLS": {func(p *patient) { p.announce("https://cache.test", "") }, "does not speak TLS"},
		"another name":         {func(p *patient) { p.announce("https://cache.test", "other.test") }, "is for other host names"},
		"an unknown name":      {func(p *patient) { p.announce("http://typo.test", "") }, "typo.test cannot be resolved"},
		"a closed port":        {func(p *patient) { p.announce("http://127.0.0.1:1", "") }, "refuses connections"},
		"another server":       {func(p *patient) { p.announce(p.page(http.StatusOK, time.Now(), "{}"), "") }, "not what tidepool sends"},
		"a wrong URL that only the server has": {func(p *patient) {
			p.announce("http://cache.test", "cache.test")
			p.change = forgetURL
		}, "clients are sent to http://cache.test/v2/token for a token"},
		"a right URL that only the server has": {func(p *patient) {
			p.announce("https://cache.test", "cache.test")
			p.change = forgetURL
		}, ""},
		"a container's published port": {func(p *patient) {
			p.announce("http://localhost:1", "")
			p.write("root/.dockerenv", "")
		}, ""},
		"a container with http:// and TLS": {func(p *patient) {
			p.announce("http://localhost:1", "localhost")
			p.write("root/.dockerenv", "")
		}, "as a port with TLS does"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPatient(t)
			c.arrange(p)
			found := p.examine(image)
			for _, part := range []string{"address", "pull " + image} {
				checkVerdict(t, found, part, c.cause)
			}
		})
	}
}

func TestAdviceForAMissingNameKeepsTheOthers(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.announce("https://cache.test", "other.test")
	found := p.examine("")
	want := regexp.MustCompile(`tidepool cert --renew --dir /\S+ other.test .*cache.test$`)
	if !slices.ContainsFunc(found, func(f doctor.Finding) bool { return want.MatchString(f.Remedy) }) {
		t.Errorf("want a remedy that matches %s, got %+v", want, found)
	}
}

// checkVerdict wants an error with this cause for a part, or none if cause is empty.
func checkVerdict(t *testing.T, found []doctor.Finding, part, cause string) {
	t.Helper()
	i := slices.IndexFunc(found, func(f doctor.Finding) bool { return f.Part == part })
	if i < 0 {
		t.Fatalf("want a finding about the %s in %+v", part, found)
	}
	f := found[i]
	if fails := f.Problem != "" && !f.Mild; fails != (cause != "") || !strings.Contains(f.Problem, cause) {
		t.Errorf("got %+v, want the error %q", f, cause)
	}
}

func TestRemoteServerIsCheckedAsAClientWould(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	p.announce("https://cache.test", "other.test")
	cfg := p.load()
	s, err := server.Start(t.Context(), cfg, zap.NewNop(), server.Environment{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Stop(context.WithoutCancel(t.Context())) }()
	found := doctor.Examination{Dial: p.dialer}.RunRemote(t.Context(), "http://"+p.replace["ADMIN"], "https://cache.test")
	checkVerdict(t, found, "address", "is for other host names")
}

func TestPullOfAnUnknownRegistryHasTheServersMessage(t *testing.T) {
	t.Parallel()
	p := newPatient(t)
	checkVerdict(t, p.examine("nowhere.test/app:1"), "pull nowhere.test/app:1", `(403): "nowhere.test" is not an upstream`)
	if n := p.registry.Count(origintest.Repo("app")); n > 0 {
		t.Errorf("the default upstream was asked for it %d times, want none", n)
	}
}

func TestProtectedStatusNeedsAToken(t *testing.T) {
	t.Parallel()
	for hasToken, want := range map[bool]string{false: "some problems may be missing", true: "[warning] Expiring soon: token ops"} {
		p := newPatient(t)
		token := accounts.Token{Name: "ops", Created: time.Now().AddDate(0, -1, 0), Expires: time.Now().Add(24 * time.Hour)}
		file, secret, err := accounts.AddToken(nil, token)
		if err != nil {
			t.Fatal(err)
		}
		p.write("tokens", string(file))
		p.config += "access: {tokens: DIR/tokens, rules: [{who: anyone, may: pull}, {who: 'token:ops', may: admin}]}\n"
		if hasToken {
			p.change = func(e *doctor.Examination) { e.Token = secret }
		}
		if found := p.examine(""); !found[0].Mild || !strings.Contains(found[0].Problem, want) {
			t.Errorf("want the note %q first in %+v", want, found)
		}
	}
}
