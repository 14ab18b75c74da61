package charttest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// What the guides and the README show is what works.

// shown are the blocks of the guide in a language, without the indentation that lists have.
func shown(t *testing.T, language string) (all []string) {
	t.Helper()
	var text []byte
	for _, path := range []string{"../../docs/kubernetes.md", "../../docs/kubernetes-providers.md", dir + "/README.md"} {
		page, err := os.ReadFile(path)
		must(t, err)
		text = append(text, page...)
	}
	for _, m := range regexp.MustCompile("(?ms)^( *)```"+language+"\n(.*?)^ *```$").FindAllStringSubmatch(string(text), -1) {
		all = append(all, regexp.MustCompile("(?m)^"+m[1]).ReplaceAllString(m[2], ""))
	}
	return all
}

// block is the one that has a text.
func block(t *testing.T, language, with string) string {
	t.Helper()
	for _, b := range shown(t, language) {
		if strings.Contains(b, with) {
			return b
		}
	}
	t.Fatalf("the guide shows nothing with %q", with)
	return ""
}

// TestGuideValues renders all values of the guide.
func TestGuideValues(t *testing.T) {
	n := 0
	for _, b := range shown(t, "yaml") {
		if regexp.MustCompile(`^(apiVersion:|registryHosts:)`).MatchString(b) { // the nodes' own configuration
			values(t, b)
		} else {
			n++
			rendered(t, b)
		}
	}
	if n < 5 {
		t.Errorf("%d examples: the guide is not read right", n)
	}
}

// deploy/kubetest installs that file.
func TestGuideShowsTheTestedRecipe(t *testing.T) {
	file, err := os.ReadFile(dir + "/outage-proof.yaml")
	must(t, err)
	_, want, _ := strings.Cut(string(file), "\n")
	if got := block(t, "yaml", "clientNetworks"); got != want {
		t.Errorf("the guide shows\n%s\nwant outage-proof.yaml:\n%s", got, want)
	}
}

// TestGuideWithoutInternet fills a volume from a disk of the node, by the guide's values and command.
func TestGuideWithoutInternet(t *testing.T) {
	o := origintest.New()
	o.PutImage("library/alpine", "3", origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 20}}})
	media := t.TempDir()
	must(t, os.Chmod(media, 0o755))
	public, private, err := ed25519.GenerateKey(rand.Reader)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	trusted, err := x509.MarshalPKIXPublicKey(public)
	must(t, err)
	signing, config := filepath.Join(t.TempDir(), "sign.key"), filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(signing, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600))
	must(t, os.WriteFile(filepath.Join(media, "sign.pub"), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: trusted}), 0o644))
	must(t, os.WriteFile(config, []byte("well_known: false\nupstreams: {docker.io: {endpoints: '"+origintest.Serve(t, o).URL+"'}}\n"), 0o600))
	if out, err := tell(t, []string{"export", "--config", config, "--from", "upstreams", "-o", filepath.Join(media, "site.tar"), "--sign-key", signing, "alpine:3"}, nil); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	all := rendered(t, block(t, "yaml", "/media/usb"))
	p := podsOf(t, all)
	files := contents(t, all)
	files["media"] = media
	r := contain(t, p.template.Spec, p.container(), files, variables(t, p.container()), 1<<30)
	r.succeeds(p.container().ReadinessProbe)
	line := strings.Fields(strings.ReplaceAll(block(t, "sh", "/media/site.tar"), "\\\n", ""))
	for i, word := range line {
		if word == "--" {
			line = line[i+1:]
			break
		}
	}
	if out, err := r.run(line...); err != nil || !strings.Contains(string(out), "1 imported") {
		t.Fatalf("%v: %v: %s", line, err, out)
	}
	if out, err := r.run("/usr/bin/tidepool", "ls"); err != nil || !strings.Contains(string(out), "alpine") {
		t.Errorf("stored is %s, %v", out, err)
	}
	r.stop(2 * time.Minute)
}
