package command

import (
	"context"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup/localca"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// example is a block of code in the manual. Its section is the last second-level heading before it.
type example struct{ page, section, language, text string }

var headingOrFence = regexp.MustCompile("(?ms)^## ([^\n]*)$|^( *)```(\\w*)\n(.*?)^ *```$")

// examples returns the manual's blocks in some languages, page by page, without the indentation that lists have.
func examples(t *testing.T, languages ...string) (all []example) {
	pages := manual(t)
	names := slices.Collect(maps.Keys(pages))
	slices.Sort(names)
	for _, page := range names {
		section := ""
		for _, m := range headingOrFence.FindAllStringSubmatch(pages[page], -1) {
			if m[1] != "" {
				section = m[1]
			} else if slices.Contains(languages, m[3]) {
				text := strings.TrimPrefix(strings.ReplaceAll("\n"+m[4], "\n"+m[2], "\n"), "\n")
				all = append(all, example{strings.TrimPrefix(page, repoRoot), section, m[3], text})
			}
		}
	}
	return all
}

// otherYAML are the YAML examples that are not tidepool's configuration, by how they begin, or by their page.
var otherYAML = map[string]string{
	"docs/kubernetes-providers.md":    "values of the chart and settings of nodes, which deploy/charttest parses",
	"docs/kubernetes.md":              "values of the chart, which deploy/charttest renders",
	"deploy/chart/tidepool/README.md": "values of the chart, which deploy/charttest renders",
	"services:":                       "Docker Compose",
	"mirrors:":                        "k3s",
	"provision:":                      "Lima",

	"apiVersion: kubelet.config.k8s.io/v1":     "the kubelet's, which deploy/charttest runs",
	"apiVersion: rbac.authorization.k8s.io/v1": "objects of Kubernetes, which deploy/charttest applies",
}

// TestManualConfigurations checks every configuration in the manual without a warning, and starts a server with it.
func TestManualConfigurations(t *testing.T) {
	testenv.Slow(t)
	for _, variable := range os.Environ() { // the test suite's own variables would cause warnings, and a developer's would change settings
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "TIDEPOOL_") {
			t.Setenv(name, "") // restores it at the end
			_ = os.Unsetenv(name)
		}
	}
	origin := origintest.Serve(t, origintest.New()).URL
	files, found := exampleFiles(t), 0
	for _, e := range examples(t, "yaml") {
		if !e.configures() {
			continue
		}
		found++
		t.Run(e.page, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			text := files.in(t, dir, e.text)
			file := write(t, filepath.Join(dir, "config.yaml"), text)
			if strings.Contains(text, "sigstore_root_file:") && !signature.HasSigstore {
				if code, out, errs := says(t.Context(), "config", "check", file); code == 0 || !strings.Contains(out+errs, "-tags sigstore") {
					t.Errorf("%d: %s%s", code, out, errs)
				}
				return
			}
			if r := ask[struct{ Warnings []string }](t, "config", "check", file); len(r.Warnings) > 0 {
				t.Errorf("%q\n%s", r.Warnings, text)
			}
			loaded, err := config.Load(config.Inputs{File: file})
			if err != nil {
				t.Fatal(err)
			}
			startOnLoopback(t, loaded.Config, origin)
		})
	}
	if found < 35 {
		t.Errorf("only %d configurations found", found)
	}
}

// configures reports whether e is a configuration of tidepool.
func (e example) configures() bool {
	first, _, _ := strings.Cut(e.text, "\n")
	return e.language == "yaml" && otherYAML[e.page] == "" && otherYAML[first] == ""
}

// fileTexts has the contents of files by the ends of their names.
type fileTexts map[string]string

// exampleFiles returns the files that the manual's examples read: users, tokens, certificates and logins.
func exampleFiles(t *testing.T) fileTexts {
	t.Helper()
	dir := t.TempDir()
	tls, err := localca.Issue(dir, []string{"tidepool.corp"}, false)
	if err != nil {
		t.Fatal(err)
	}
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	tokens := filepath.Join(dir, "tokens")
	for _, name := range []string{"build", "ops", "scanner"} {
		if code, _, errs := says(t.Context(), "token", "create", "--name", name, "--tokens", tokens); code != 0 {
			t.Fatal(errs)
		}
	}
	certificate := read(t, tls.Server.Cert)
	const login = `{"auths": {"helper.corp": {"auth": "YW5uOnNlY3JldA=="}, "registry.azurecr.io": {"auth": "YW5uOnNlY3JldA=="}}}`
	const key = "-----BEGIN PUBLIC KEY-----\nMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEiiOtHpdejXu40bGu77HIwue5Jc2Z\nrng3f+djpPTUpSqSUL6xZ8e7TRWlZ/rTjqAh8n/0JBNMBjFhnZNlrf0rxA==\n-----END PUBLIC KEY-----\n"
	return fileTexts{
		"release.pub": key, "distroless.pub": key, "prod-keys.json": key, "list-token": "0123456789abcdef",
		".crt": certificate, ".pem": certificate, "sa.pub": certificate, "tls.key": read(t, tls.Server.Key), "config.json": login, "pull-secret": login,
		"trusted_root.json": trustedRoot(certificate), "registry/config.yml": "proxy: {remoteurl: 'https://registry-1.docker.io'}\n",
		"users":  fmt.Sprintf("ann:%s\neve:%[1]s\nadmin:%[1]s\nci:%[1]s\nrobot$nodes:%[1]s\nrobot$platform+ci:%[1]s\n", hash),
		"groups": "ops: ann\ndev: ann\n", "tokens": read(t, tokens),
	}
}

// trustedRoot is the trusted_root.json of a Sigstore whose authority has a certificate.
func trustedRoot(certificate string) string {
	block, _ := pem.Decode([]byte(certificate))
	return fmt.Sprintf(`{"mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1", "certificateAuthorities": [{
		"certChain": {"certificates": [{"rawBytes": %q}]}, "validFor": {"start": "2026-01-01T00:00:00Z"}}]}`, base64.StdEncoding.EncodeToString(block.Bytes))
}

// namedFile is a file or a directory that an example names.
var namedFile = regexp.MustCompile(`(^|[\s'"=(<>])(/(?:etc|run|var|srv|media|mnt|backup|usr/local)\b[\w./-]*)`)

// in puts the files that an example names below dir, and returns the example with their names there.
func (files fileTexts) in(t *testing.T, dir, text string) string {
	t.Helper()
	for _, m := range namedFile.FindAllStringSubmatch(text, -1) {
		content := "secret\n"
		for end, c := range files {
			if strings.HasSuffix(m[2], end) {
				content = c
			}
		}
		name := filepath.Join(dir, m[2])
		if _, err := os.Stat(name); err != nil && (strings.HasPrefix(m[2], "/etc/") || strings.HasPrefix(m[2], "/var/log/") || strings.Contains(m[2], "/run/")) {
			write(t, name, content)
		}
	}
	return namedFile.ReplaceAllString(text, "${1}"+dir+"$2")
}

// startOnLoopback starts a server with a configuration whose listeners, data and upstreams are replaced by ones of this test.
func startOnLoopback(t *testing.T, cfg config.Config, origin string) {
	t.Helper()
	at, err := url.Parse(origin)
	if err != nil {
		t.Fatal(err)
	}
	for _, listener := range []*config.Address{&cfg.Listen, &cfg.Admin, &cfg.Metrics} {
		if *listener != config.Off {
			*listener = "127.0.0.1:0"
		}
	}
	cfg.Data, cfg.Disk = t.TempDir(), config.Budget{Bytes: 1 << 30}
	for _, u := range cfg.Upstreams {
		if len(u.Endpoints) > 0 {
			u.Endpoints = []config.Endpoint{config.Endpoint(*at)}
		}
		for i := range u.Credentials {
			u.Credentials[i].Endpoint = ""
		}
		u.Credentials = slices.DeleteFunc(u.Credentials, func(c config.Credential) bool { return c.AWS != nil || c.Google != nil || c.Azure != nil })
	}
	if cfg.Bucket.On() {
		cfg.Bucket.Endpoint, cfg.Bucket.PublicEndpoint, cfg.Bucket.AWS, cfg.Bucket.Google = config.Endpoint(*at), config.Endpoint{}, nil, nil
		cfg.Bucket.AccessKey, cfg.Bucket.SecretKeyFile = "tidepool", write(t, filepath.Join(t.TempDir(), "secret"), "secret")
	}
	for i := range cfg.Webhooks {
		cfg.Webhooks[i].URL = config.Endpoint(*at)
	}
	s, err := server.Start(t.Context(), cfg, zap.NewNop(), server.Environment{Build: cli.Build(), Timing: deployed.Patient})
	if err != nil {
		t.Fatal(err)
	}
	if res, err := http.Get("http://" + s.AdminAddr.String() + "/readyz"); err != nil || res.StatusCode != http.StatusOK {
		t.Errorf("the server is not ready: %v, %v", res, err)
	}
	if err := s.Stop(context.WithoutCancel(t.Context())); err != nil {
		t.Error(err)
	}
}

func write(t *testing.T, name, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return name
}

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
