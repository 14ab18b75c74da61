package scenario

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestOtherClients takes the settings from the manual, and makes the requests that each program makes with them.
func TestOtherClients(t *testing.T) {
	var text []byte
	for _, name := range []string{"clients.md", "kubernetes-providers.md"} {
		page, err := os.ReadFile("../../../../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		text = append(text, page...)
	}
	find := func(t *testing.T, text []byte, pattern string) string {
		t.Helper()
		m := regexp.MustCompile(pattern).FindSubmatch(text)
		if m == nil {
			t.Fatalf("there is no %s", pattern)
		}
		return string(m[1])
	}
	o := origintest.New()
	o.Behave(origintest.Manners{AnyAccept: true})
	url := origintest.Serve(t, o).URL
	w := fill(t, plan{registries: map[string]string{"docker.io": url + "/v2/hub", "ghcr.io": url + "/v2/ghcr", "hf.co": url + "/v2/hf"},
		file: find(t, text, `\n(hosts: .*)`)})
	// pull gets an image from the base of its repository.
	pull := func(t *testing.T, base, tag, query string, img *origintest.Image, headers ...string) {
		t.Helper()
		w.get(base+"/manifests/"+tag+query, headers...).brings(t, img.Top.Content)
		w.get(base+"/blobs/"+img.Blobs[0].Digest.String()+query, headers...).brings(t, img.Blobs[0].Content)
	}
	alpine := o.PutImage("hub/library/alpine", "3", origintest.Spec{})

	t.Run("Homebrew", func(t *testing.T) {
		bottle := o.PutImage("ghcr/homebrew/core/openssl/3", "3.5.0_1", origintest.Spec{Seed: 1})
		domain := find(t, text, `HOMEBREW_ARTIFACT_DOMAIN=http://tidepool.corp:5000(\S*)`)
		pull(t, domain+"/v2/homebrew/core/openssl/3", "3.5.0_1", "", bottle, "Authorization", "Bearer QQ==", "Accept", content.TypeIndex)
	})
	t.Run("Trivy", func(t *testing.T) {
		for variable, at := range map[string][2]string{"DB": {"trivy-db", "2"}, "JAVA_DB": {"trivy-java-db", "1"}} {
			database := o.PutImage("ghcr/aquasecurity/"+at[0], at[1], origintest.Spec{Seed: 2, ArtifactType: "application/vnd.aquasec.trivy.config.v1+json"})
			name, tag, _ := strings.Cut(find(t, text, `TRIVY_`+variable+`_REPOSITORY=tidepool.corp:5000(\S*)`), ":")
			pull(t, "/v2"+name, tag, "", database)
		}
	})
	t.Run("Talos", func(t *testing.T) {
		pull(t, find(t, text, `url: http://tidepool.corp:5000(\S*)\s+overridePath: true`)+"/library/alpine", "3", "?ns=docker.io", alpine)
	})
	t.Run("Lima", func(t *testing.T) {
		var lima struct{ Provision []struct{ Script string } }
		if err := yaml.Load([]byte(find(t, text, "(?s)(provision:.*?)```")), &lima); err != nil {
			t.Fatal(err)
		}
		home := t.TempDir()
		shell(t, home, lima.Provision[0].Script)
		hosts, err := os.ReadFile(filepath.Join(home, ".config/containerd/certs.d/docker.io/hosts.toml"))
		if err != nil {
			t.Fatal(err)
		}
		base := find(t, hosts, `^server = "http://host.lima.internal:5000(.*)"\noverride_path = true\n`)
		pull(t, base+"/library/alpine", "3", "?ns=docker.io", alpine, "Host", "host.lima.internal:5000")
	})
	t.Run("Hugging Face", func(t *testing.T) {
		const name = "hf/bartowski/llama-3.2-1b-instruct-gguf"
		model := o.PutBlob(name, origintest.Synthetic(3, 1000))
		manifest := o.PutManifest(name, "Q4_K_M", content.TypeSchema2, origintest.Bytes([]byte(`{"schemaVersion": 2, "layers": [{"mediaType": `+
			`"application/vnd.ollama.image.model", "size": 1000, "digest": "`+model.Digest().String()+`"}]}`)))
		repo, tag, _ := strings.Cut(find(t, text, `ollama pull --insecure hf.corp:5000(\S*)`), ":")
		w.do(http.MethodGet, "/v2"+repo+"/manifests/"+tag, "Host", "hf.corp:5000", "User-Agent", "ollama/0.24.0").brings(t, manifest)

		for _, program := range []string{"curl", "jq"} {
			if _, err := exec.LookPath(program); err != nil {
				testenv.Lacks(t, "%v: apt-get install %s", err, program)
			}
		}
		home := t.TempDir()
		shell(t, home, `curl() { command curl --connect-to ::`+w.Addr.String()+` "$@"; }`+"\n"+find(t, text, "(?s)(repo=http.*?)```"))
		if got, err := os.ReadFile(filepath.Join(home, "model.gguf")); err != nil || !model.Digest().Names(got) {
			t.Errorf("model.gguf has %d other bytes: %v", len(got), err)
		}
	})
}

// shell runs a script in a home directory.
func shell(t *testing.T, home, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = home, []string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, script, out)
	}
}
