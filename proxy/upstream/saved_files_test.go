package upstream_test

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
	"github.com/tidepool-oci/tidepool/proxy/upstream"
)

// A docker config gives its login in each form that people have one in.
func TestFormsOfDockerConfig(t *testing.T) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	o.Account("acme", canary)
	o.RequireBasic()
	s := origintest.Serve(t, o)
	host := strings.TrimPrefix(s.URL, "http://")
	entry := fmt.Sprintf(`{%q:{"auth":%q}}`, host, base64.StdEncoding.EncodeToString([]byte("acme:"+canary)))
	doc := `{"auths":` + entry + `}`
	wide := []byte{0xff, 0xfe}
	for _, b := range []byte(doc) {
		wide = append(wide, b, 0)
	}
	secret := func(kind, name, text string) string {
		return fmt.Sprintf(`{"kind":"Secret","type":%q,"data":{%q:%q}}`, kind, name, base64.StdEncoding.EncodeToString([]byte(text)))
	}
	for name, text := range map[string]string{
		"byte order mark":     "\ufeff" + doc,
		"UTF-16":              string(wide),
		".dockercfg":          entry,
		"Secret":              secret("kubernetes.io/dockerconfigjson", ".dockerconfigjson", doc),
		"Secret, older":       secret("kubernetes.io/dockercfg", ".dockercfg", entry),
		"beside another path": strings.Replace(doc, `{"auths":{`, `{"auths":{"`+host+`/elsewhere":{"username":"bob","password":"x"},`, 1),
	} {
		c := at(s)
		c.Name = "reg.test"
		c.DockerConfig = file(t, "config.json", []byte(text))
		resolves(t, name, c)
	}
	for text, want := range map[string]string{
		"apiVersion: v1\nkind: Secret\n":              "-o json",
		`{"kind":"Secret","data":{"tls.crt":"eA=="}}`: "without a .dockerconfigjson",
		"{" + canary: "not a docker config.json",
	} {
		c := at(s)
		c.Name = "reg.test"
		c.DockerConfig = file(t, "config.json", []byte(text))
		if _, err := upstream.New([]upstream.Config{c}, upstream.Options{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), canary) {
			t.Errorf("%.30q: %v, want %q", text, err, want)
		}
	}
}

// An authority is trusted however its file was saved.
func TestFormsOfCAFile(t *testing.T) {
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	s := origintest.ServeTLS(t, o, origintest.TLS{})
	text := string(s.CA.PEM())
	for name, saved := range map[string]string{
		"byte order mark": "\ufeff" + text,
		"CR":              strings.ReplaceAll(text, "\n", "\r"),
	} {
		c := upstream.Config{Name: "reg.test", Endpoints: []string{s.URL}, CAFile: file(t, "ca.pem", []byte(saved))}
		resolves(t, name, c)
	}
}

// resolves checks that a registry can be used by a configuration.
func resolves(t *testing.T, name string, c upstream.Config) {
	t.Helper()
	h, err := upstream.New([]upstream.Config{c}, upstream.Options{})
	if err != nil {
		t.Errorf("%s: %v", name, err)
		return
	}
	if _, err := h.Resolve(t.Context(), tagRef("latest"), cache.Whole); err != nil {
		t.Errorf("%s: %v", name, err)
	}
	if err := h.Close(); err != nil {
		t.Error(err)
	}
}
