package deploy_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/signature"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/deploy"
)

func load(t *testing.T, text string) config.Loaded {
	t.Helper()
	l, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(text)})
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return l
}

// What the manual shows as the default is.
func TestManualShowsDefaults(t *testing.T) {
	got, want := load(t, string(deploy.Config)).Config, load(t, "data: /var/lib/tidepool").Config
	want.Hosts = map[string]string{}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("deploy/config.yaml must show the defaults of config.Default: correct one of them, or turn the value into an example with a #\n"+
			"got  %+v\nwant %+v", got, want)
	}
}

// If a package changes a configuration file that the operator has edited, even in a comment, dpkg asks which one to keep. Without a
// terminal the upgrade then fails, and the wrong answer replaces the configuration.
func TestPackagedConfigurationIsUnchanged(t *testing.T) {
	const released = "9edef96090065331f541cf57f5c482f11850ce43e5e64db8887e613ad3ef431d"
	text, err := os.ReadFile("package/config.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if fmt.Sprintf("%x", sha256.Sum256(text)) != released {
		t.Error("deploy/package/config.yaml differs from the released one, which breaks unattended upgrades: change deploy/config.yaml instead")
	}
}

// The manual's examples are lines with a # and no single space behind it. They hold too, and with them every key is
// there.
func TestManualHasEveryKey(t *testing.T) {
	dir := t.TempDir()
	text := regexp.MustCompile(`(?m)^#(  +|[^ #\n])`).ReplaceAllString(string(deploy.Config), "$1")
	text = strings.Replace(text, "hosts: {}", "hosts:", 1)
	text = regexp.MustCompile(`/(run/secrets|etc/ssl|etc/tidepool)/`).ReplaceAllString(text, dir+"/")
	certificate, key := pair(t)
	for name, content := range map[string]string{"registry": "secret\n", "registry2": "secret\n", "config.json": "{}", "cluster": strings.Repeat("secret", 6) + "\n",
		"list-token": strings.Repeat("secret", 6) + "\n",
		"azure":      "secret\n", "azure.pem": certificate + key, "corp.pem": certificate, "tidepool.pem": certificate, "tidepool.key": key, "distroless.pub": publicKey(t, certificate),
		"trusted_root.json": trustedRoot(certificate)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	loaded := text
	if !signature.HasSigstore {
		loaded = regexp.MustCompile("(?m)^.*signed_by:.*issuer:.*$").ReplaceAllString(text, "")
	}
	l := load(t, loaded)
	for key := range keys(reflect.TypeFor[config.Config](), "") {
		if !regexp.MustCompile(`(?m)(^|[ {])` + key + `:`).MatchString(text) {
			t.Errorf("deploy/config.yaml lacks the key %s: add it with its default, or as an example after a # without a space", key)
		}
	}
	if u := l.Upstreams["registry.corp"]; len(u.RedirectHosts) != 3 || len(u.Credentials) != 6 || !l.Upstreams["hub"].Prefix {
		t.Errorf("the examples are read as %+v", u)
	}
	if l.Hosts["ghcr.mirror.corp"] != "ghcr.io" || len(l.Tags) != 4 {
		t.Errorf("the examples are read as %+v and %+v", l.Hosts, l.Tags)
	}
}

// trustedRoot is the trusted_root.json of a Sigstore whose authority has a certificate.
func trustedRoot(certificate string) string {
	block, _ := pem.Decode([]byte(certificate))
	return fmt.Sprintf(`{"mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1", "certificateAuthorities": [{
		"certChain": {"certificates": [{"rawBytes": %q}]}, "validFor": {"start": "2026-01-01T00:00:00Z"}}]}`, base64.StdEncoding.EncodeToString(block.Bytes))
}

// publicKey is that of a certificate.
func publicKey(t *testing.T, certificate string) string {
	t.Helper()
	block, _ := pem.Decode([]byte(certificate))
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: c.RawSubjectPublicKeyInfo}))
}

// pair is a certificate and its key.
func pair(t *testing.T) (certificate, key string) {
	t.Helper()
	k, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{"tidepool-0"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, k.Public(), k)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}

// keys are the names of all keys below t.
func keys(t reflect.Type, name string) map[string]bool {
	all := map[string]bool{}
	if name != "" && name != "-" {
		all[name] = true
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		for k := range keys(t.Elem(), "") {
			all[k] = true
		}
	case reflect.Struct:
		for f := range t.Fields() {
			for k := range keys(f.Type, f.Tag.Get("yaml")) {
				all[k] = true
			}
		}
	}
	return all
}

// What the manual and the Dockerfile show keeps the store in the image's volume, not in one that nobody finds again.
func TestContainerKeepsItsStore(t *testing.T) {
	dockerfile, err := os.ReadFile("../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	volume := regexp.MustCompile(`(?m)^VOLUME (\S+)$`).FindSubmatch(dockerfile)
	data := regexp.MustCompile(`TIDEPOOL_DATA=(\S+)`).FindSubmatch(dockerfile)
	if volume == nil || data == nil || !bytes.Equal(volume[1], data[1]) {
		t.Fatalf("the volume is %s, the store in %s", volume, data)
	}
	for _, name := range []string{"../Dockerfile", "../docs/install.md"} {
		text, err := os.ReadFile(name)
		mounts := regexp.MustCompile(`docker run .*-v [a-z]+:(\S+)`).FindAllSubmatch(text, -1)
		if err != nil || mounts == nil {
			t.Errorf("%s shows no docker run with a volume: %v", name, err)
		}
		for _, m := range mounts {
			if !bytes.Equal(m[1], volume[1]) {
				t.Errorf("%s mounts %s, the store is in %s", name, m[1], volume[1])
			}
		}
	}
}

// Clients that can be kept from going to the registry itself are, unless that is wanted; the others' hints say so.
func TestNoWayRound(t *testing.T) {
	here, fallback := deploy.Server{Address: "10.1.2.3:99"}, deploy.Server{Address: "10.1.2.3:99", Fallback: true}
	for name, shut := range map[string]string{
		"containerd": `(?m)^server = "http://10.1.2.3:99/v2/docker.io"$`, "nerdctl": `(?m)^server = "http://10.1.2.3:99/v2/docker.io"$`,
		"podman": `(?m)^location = "10.1.2.3:99/docker.io"$`, "crio": `(?m)^location = "10.1.2.3:99/docker.io"$`,
	} {
		_, snippet := deploy.Client(name, here)
		if !regexp.MustCompile(shut).MatchString(snippet) || regexp.MustCompile(`(?m)^location = "[a-z]`).MatchString(snippet) {
			t.Errorf("%s goes round:\n%s", name, snippet)
		}
		if hints, open := deploy.Client(name, fallback); regexp.MustCompile(`(?m)^server`).MatchString(open) || open == snippet ||
			!strings.Contains(hints, "falls back to the registry, even") {
			t.Errorf("%s with fallback:\n%s%s", name, hints, open)
		}
	}
	for name, instead := range map[string]string{"docker": "docker pull 10.1.2.3:99/docker.io/", "buildkit": "FROM 10.1.2.3:99/docker.io/",
		"k3s": "disable-default-registry-endpoint: true"} {
		hints, snippet := deploy.Client(name, here)
		if _, again := deploy.Client(name, fallback); again != snippet || !strings.Contains(hints, instead) {
			t.Errorf("%s does not say %q:\n%s", name, instead, hints)
		}
	}
}

// Each client's snippet is for the address asked for, and says what to do with it apart from it.
func TestClients(t *testing.T) {
	want := "buildkit buildx containerd crio docker helm k3s kind nerdctl ollama podman"
	if got := strings.Join(deploy.Clients(), " "); got != want {
		t.Errorf("got %s", got)
	}
	for _, name := range deploy.Clients() {
		hints, snippet := deploy.Client(name, deploy.Server{Address: "10.1.2.3:99"})
		if !strings.Contains(hints+snippet, "10.1.2.3:99") || strings.Contains(hints+snippet, ":5000\"") {
			t.Errorf("%s: the address is not in\n%s%s", name, hints, snippet)
		}
		var parsed any
		switch name {
		case "docker":
			if !json.Valid([]byte(snippet)) {
				t.Errorf("%s: no JSON:\n%s", name, snippet)
			}
		case "k3s", "kind":
			if err := yaml.Load([]byte(snippet), &parsed); err != nil {
				t.Errorf("%s: %v in\n%s", name, err, snippet)
			}
		}
		if hints == "" || snippet == "" || strings.HasPrefix(snippet, "#") {
			t.Errorf("%s: hints %q, snippet %q", name, hints, snippet)
		}
	}
}
