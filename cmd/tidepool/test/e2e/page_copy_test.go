package e2e

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v4"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// copies presses a Copy button, and returns what the browser has copied.
func (b tab) copies(what string) string {
	b.t.Helper()
	b.eval(`window.copied = "", document.oncopy = () => { copied = String(getSelection()) }, ""`)
	b.press("Copy " + what)
	b.until("copied")
	return b.eval("copied")
}

// pastes copies a command and runs it in a shell. skopeo stands in for Docker, which needs a daemon, and parses names with the same code.
func pastes(b tab, s *uiSite, what, want string) {
	b.t.Helper()
	needs(b.t, "helm", "skopeo")
	binary, err := program()
	must(b.t, err)
	const prelude = `cd "$HOME"; exec 2>&1
		tidepool() { "$BINARY" "$@" --server "$SERVER"; }
		docker() { [ $# = 2 ] && skopeo inspect --raw --tls-verify=false "docker://$2"; }
		`
	command := b.copies(what)
	env := append(programtest.Environment(b.t.TempDir()), "HOME="+b.t.TempDir(), "BINARY="+binary, "SERVER=http://"+s.admin)
	if out := run(b.t, env, "sh", "-c", prelude+command); !strings.Contains(out, want) {
		b.t.Errorf("%s prints %q, want %q in it", command, out, want)
	}
}

// copiedTextWorks gives what the web UI and the start page offer to copy to the clients, or to the parsers of their files.
func copiedTextWorks(t *testing.T, ctx context.Context) {
	s, b := newUISite(t, false), tab{t, ctx}
	s.registry.PutImage("library/alpine", "latest", origintest.Spec{})
	s.push("team/web", "1.2.4_b7", helmChart())
	_, digest := s.request("HEAD", "/v2/library/app/manifests/1", "", nil)
	for _, page := range []string{"http://" + s.addr + "/#/", "http://" + s.admin + "/#/setup"} {
		b.open(page)
		pastes(b, s, "the command", "schemaVersion")
		for client, parse := range map[string]func([]byte, any) error{
			"docker": json.Unmarshal, "k3s": yaml.Unmarshal, "kind": yaml.Unmarshal,
			"podman": toml.Unmarshal, "crio": toml.Unmarshal, "buildkit": toml.Unmarshal, "buildx": toml.Unmarshal,
			"containerd": toml.Unmarshal, "nerdctl": toml.Unmarshal,
		} {
			b.open(page + "?client=" + client)
			b.until(`document.querySelector(".segments [aria-current]")?.href.endsWith("=` + client + `")`)
			files := strings.Split(b.eval(textsOf(".file > code")), ",")
			if (client == "containerd" || client == "nerdctl") != (len(files) > 1) {
				t.Errorf("%s has the files %q", client, files)
			}
			for _, path := range slices.Compact([]string{files[0], files[len(files)/2], files[len(files)-1]}) {
				what := map[bool]string{true: "the configuration", false: path}[path == ""]
				var doc map[string]any
				if text := b.copies(what); parse([]byte(text), &doc) != nil || len(doc) == 0 {
					t.Errorf("%s of %s cannot be parsed:\n%s", what, client, text)
				}
			}
		}
	}
	b.goTo("#/setup?client=containerd", "hosts.toml")
	b.isSound("setup-files")
	root, path := t.TempDir(), "/etc/containerd/certs.d/docker.io/hosts.toml"
	must(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
	mustWrite(t, root+path, b.copies(path))
	must(t, startContainerd(t, s.addr).(containerd).fetch(root, "docker.io/library/app:1"))

	for image, want := range map[string]string{
		"docker.io/library/app:1": "schemaVersion", "docker.io/library/app@" + digest: "schemaVersion", hosted + "/team/web:1.2.4_b7": "Pulled",
	} {
		b.goTo("#/image/" + image)
		b.until(`document.querySelector(".copyable")?.textContent.includes(` + quoted(strings.ReplaceAll(image[len(image)-4:], "_", "+")) + `)`)
		pastes(b, s, "the pull command", want)
	}

	s.push("team/api", "1.2.4_b7", helmChart())
	b.open("http://" + s.addr + "/#/tags/" + hosted + "/team/api")
	b.sees("main", "helm pull", "docker pull")
	if _, out := s.tells(t, "ls", "team/api", "--json"); strings.Contains(out, "last_pull") {
		t.Errorf("looking at the start page counts as a pull: %s", out)
	}
	pastes(b, s, "the pull command for 1.2.4_b7", "Pulled")
	pastes(b, s, "the pull command for Stable", "schemaVersion")
	if got := b.eval(`import("/page/clients.js").then(m => m.pullCommand("https://cache", "corp:5000/app", "1", "", []))`); got !=
		"docker pull cache:443/corp.5000/app:1" {
		t.Errorf("got %q, want a host that Docker does not take for a user of Docker Hub", got)
	}
}

// copiedFilesTrustOwnCA configures containerd and Podman from the start page of a server that has the certificate of tidepool cert.
func copiedFilesTrustOwnCA(t *testing.T, ctx context.Context) {
	needs(t, "containerd", "ctr", "skopeo")
	needsRoot(t)
	const ref = "docker.io/library/app:1"
	registry, _ := app(t, "library/app", 0)
	dir, b := t.TempDir(), tab{t, ctx}
	binary, err := program()
	must(t, err)
	run(t, nil, binary, "cert", "--dir", dir, "127.0.0.1")
	pool := serve(t, "--upstream", "docker.io=http://"+registry,
		"--tls-cert", filepath.Join(dir, "127.0.0.1/tls.crt"), "--tls-key", filepath.Join(dir, "127.0.0.1/tls.key"))
	root, in := freshMachine(t)
	save := func(what, path string) {
		must(t, os.MkdirAll(filepath.Dir(root+path), 0o755))
		mustWrite(t, root+path, b.copies(what))
	}
	b.open("http://" + pool.admin + "/#/setup?client=containerd")
	b.sees("main", "hosts.toml", "BEGIN CERTIFICATE")
	b.isSound("setup-with-ca")
	for path := range strings.SplitSeq(b.eval(textsOf(".file > code")), ",") {
		if strings.HasSuffix(path, "/ca.crt") {
			save("the CA certificate", path)
		} else {
			save(path, path)
		}
	}
	c := startContainerd(t, "127.0.0.1:1").(containerd)
	if _, err := in("ctr", "-a", c.socket, "content", "fetch", "--hosts-dir", "/"+certsDir, ref); err != nil {
		t.Errorf("containerd: %v", err)
	}

	ca := "/etc/containers/certs.d/" + pool.addr + "/ca.crt"
	b.goTo("#/setup?client=podman", ca)
	save("the CA certificate", ca)
	save("the configuration", "/"+conf)
	if _, err := in("skopeo", "--insecure-policy", "copy", "-q", "docker://"+ref, "dir:"+t.TempDir()); err != nil {
		t.Errorf("podman's files: %v", err)
	}
}
