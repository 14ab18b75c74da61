package command

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// notRun are the programs in the manual's examples that this test does not run, and why. A program that is not here and not in
// alsoRun fails the test.
var notRun = map[string]string{
	"docker": "it needs a daemon", "buildctl": "it needs a daemon", "kubectl": "it needs a cluster", "helm": "it needs a cluster",
	"cosign": "it asks Sigstore for its roots",
	"crane":  "e2e tests clients", "skopeo": "e2e tests clients", "podman": "e2e tests clients", "ctr": "e2e tests clients",
	"apt": "it changes this machine", "sudo": "it changes this machine",
	"sh": "e2e runs the installer of an export", "go": "only go run of tidepool is run; TestManualTests checks the tests",
	"bash": "the step installation of .ci/run builds a release",
}

// runElsewhere are the pages, and the sections of pages, whose commands another test runs.
var runElsewhere = map[string]string{
	"docs/team-server.md":     "e2e.TestGuideTeamServer",
	"docs/ci-registry.md":     "e2e.TestGuideCIRegistry",
	"docs/air-gapped-site.md": "e2e.TestGuideAirGappedSite",
	"docs/three-members.md":   "e2e.TestGuideThreeMembers",
	"docs/air-gap.md":         "e2e.TestAirGapManual and e2e.TestAirGapRecovery",
	"docs/cluster.md":         "e2e.TestGuideGrowAndChange",
	"docs/container.md":       "e2e.TestContainerPage",
	"docs/ci.md":              "e2e.TestDockerInCI",
	"docs/install.md":         "deploy/servicetest and deploy/package/try-release, in .ci/run",
	"docs/service.md":         "deploy/servicetest, on a disposable machine",

	"docs/moving.md: A registry with your own images": "interop.TestClientsNoticeNoSwitch",
	"docs/monitoring.md: Alerts":                      "e2e.TestGuideAirGappedSite and e2e.TestGuideThreeMembers",
	"docs/clients.md: Other clients":                  "scenario.TestOtherClients",
	"docs/CONTRIBUTING.md: Build time":                "none: it compiles for minutes",
}

// administersHost matches the commands for the systemd service, which delete data and rewrite files of the system.
var administersHost = regexp.MustCompile(`\b(systemctl|runuser)\b|/etc/(fstab|systemd)\b`)

// alsoRun are the programs beside tidepool that the test does run.
var alsoRun = []string{"cat", "cp", "find", "grep", "install", "openssl", "sed", "tar", "xargs"}

// replacements run programs in a similar way: tidepool does not go on forever and changes only files below the test's directory. curl
// fails if the server refuses something, and jq if it finds nothing.
var replacements = map[string]string{
	"tidepool": `case "$*" in
serve*) shift; set -- config check --strict "$@" ;;
setup*--write*) shift; set -- setup --root "$HOME" "$@" ;;
esac
exec "$TIDEPOOL" "$@"`,
	"go":   `case "$*" in "run ./cmd/tidepool "*) shift 2; exec tidepool "$@" ;; esac`,
	"curl": `exec "$CURL" -fsS "$@"`,
	"jq":   `exec "$JQ" -e "$@"`,

	"docker":  `case "$*" in "exec registry "*) printf 'PATH=/bin\0version: 0.1\n'; cat "$HOME/registry/config.yml" ;; esac`,
	"crane":   `case "$1" in catalog) echo platform/app ;; esac`,
	"kubectl": `case "$*" in "get pods,"*) echo '{"apiVersion": "v1", "items": [{"spec": {"containers": [{"image": "alpine:3"}]}}]}' ;; esac`,
	"nginx":   `echo 'http { server { location / { proxy_pass https://registry-1.docker.io; proxy_cache images; } } }'`,
}

// TestManualCommands runs the manual's commands in a shell, page by page, beside a server with the images that they name. A
// configuration on a page is in force for the commands after it.
func TestManualCommands(t *testing.T) {
	testenv.Slow(t)
	testenv.Extended(t)
	for _, name := range append([]string{"sh", "curl", "jq"}, alsoRun...) {
		program(t, name) // skips the whole test; if only the pages were skipped, the count below would fail
	}
	files := exampleFiles(t)
	pages := map[string][]example{}
	for _, e := range examples(t, "sh", "console", "", "yaml", "json") {
		if runElsewhere[e.page] != "" || runElsewhere[e.page+": "+e.section] != "" {
			continue
		}
		if e.hasCommands() && administersHost.MatchString(e.text) {
			t.Fatalf("%s, %s: this must not run on the host: move it to docs/service.md, or to a section in runElsewhere:\n%s", e.page, e.section, e.text)
		}
		if e.configures() || e.hasCommands() || e.language == "json" {
			pages[e.page] = append(pages[e.page], e)
		}
	}
	found := 0
	for page, blocks := range pages {
		if !slices.ContainsFunc(blocks, example.hasCommands) {
			continue
		}
		t.Run(page, func(t *testing.T) {
			w := newManualShell(t, files)
			for _, e := range blocks {
				text := files.in(t, w.root, e.text)
				switch {
				case e.hasCommands():
					found += strings.Count(text, "tidepool ")
					w.run(text)
				case e.language == "json":
					write(t, filepath.Join(w.root, "audit.jsonl"), text) // only a log is read by a command
				default:
					write(t, filepath.Join(w.root, "config.yaml"), text)
				}
			}
		})
	}
	if found < 50 {
		t.Errorf("only %d commands found", found)
	}
}

// hasCommands reports whether e has commands for a shell.
func (e example) hasCommands() bool { return e.language == "sh" || strings.HasPrefix(e.text, "$ ") }

// manualShell runs examples in a directory that stands for the machine.
type manualShell struct {
	t           *testing.T
	root, shell string
	env         []string
	names       *strings.Replacer // of what the examples leave open
}

func newManualShell(t *testing.T, files fileTexts) *manualShell {
	o := origintest.New()
	alpine := o.PutImage("library/alpine", "3", origintest.Spec{})
	o.PutImage("library/nginx", "1-alpine", origintest.Spec{})
	o.PutImage("org/app", "1.4.2", origintest.Spec{})
	registry := origintest.Serve(t, o).URL
	conf := fmt.Sprintf("well_known: false\naccess: {pull_private: anyone}\n"+
		"upstreams: {docker.io: {endpoints: [%q], push: true}, ghcr.io: {endpoints: [%[1]q], push: true}, apps.corp: {type: hosted}}\n"+
		"admit: {rules: [{on: docker.io/org/**}, {on: docker.io/library/nginx, age: 1h}]}\n", registry)
	s := running(t, registry, conf)
	if err := crane.Copy(s.Addr.String()+"/alpine:3", s.Addr.String()+"/apps.corp/team/app:1", crane.Insecure); err != nil {
		t.Fatal(err)
	}
	res, err := http.Get("http://" + s.Addr.String() + "/v2/library/none/manifests/1")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	w := &manualShell{t: t, root: t.TempDir(), shell: program(t, "sh")}
	w.names = strings.NewReplacer("127.0.0.1:5000", s.Addr.String(), "127.0.0.1:5001", s.AdminAddr.String(), "@sha256:…", "@"+alpine.Top.Digest.String(),
		"import FILE", "import "+write(t, filepath.Join(w.root, "registry/config.yml"), files["registry/config.yml"]), " FILE", " config.yaml",
		"--request ID", "--request "+res.Header.Get("X-Request-Id"))
	for _, dir := range []string{"bin", "media/usb", "mnt", "deploy/compose", "var/lib/registry/docker/registry/v2/repositories"} {
		if err := os.MkdirAll(filepath.Join(w.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string]string{"config.yaml": conf, "images.txt": "alpine:3\n", "corp.pem": files[".pem"]} {
		write(t, filepath.Join(w.root, name), text)
	}
	w.env = []string{"PATH=" + filepath.Join(w.root, "bin"), "HOME=" + w.root, "TIDEPOOL=" + program(t, "tidepool"), "CURL=" + program(t, "curl"), "JQ=" + program(t, "jq"),
		"TIDEPOOL_CONFIG=" + filepath.Join(w.root, "config.yaml"),
		"TIDEPOOL_LISTEN=" + s.Addr.String(), "TIDEPOOL_ADMIN=" + s.AdminAddr.String()}
	w.install()
	return w
}

// install puts the programs that the examples may use into the only directory on the path.
func (w *manualShell) install() {
	scripts := maps.Clone(replacements)
	for name := range notRun {
		scripts[name] = replacements[name]
	}
	for name, text := range scripts {
		if err := os.Chmod(write(w.t, filepath.Join(w.root, "bin", name), "#!"+w.shell+"\n"+text+"\n"), 0o755); err != nil {
			w.t.Fatal(err)
		}
	}
	for _, name := range alsoRun {
		if err := os.Symlink(program(w.t, name), filepath.Join(w.root, "bin", name)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// program returns where a program is. tidepool is this test's own binary: see TestMain.
func program(t *testing.T, name string) string {
	t.Helper()
	at, err := exec.LookPath(name)
	if err != nil {
		testenv.Lacks(t, "%v", err)
	}
	return at
}

var printed = regexp.MustCompile(`(?m)^([^$].*|)\n`)

// run runs a block. In one with prompts, the other lines are what the commands print.
func (w *manualShell) run(block string) {
	w.t.Helper()
	var sample []string
	if strings.HasPrefix(block, "$ ") {
		sample = printed.FindAllString(block, -1)
		block = strings.ReplaceAll("\n"+printed.ReplaceAllString(block, ""), "\n$ ", "\n")
	}
	cmd := exec.CommandContext(w.t.Context(), w.shell, "-euc", w.names.Replace(block))
	cmd.Dir, cmd.Env, cmd.Stdin = w.root, w.env, strings.NewReader("a password\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.t.Errorf("%v\n%s\n%s", err, block, out)
	}
	if strings.Contains(block, " exec ") { // the output comes from a container, which this test does not have
		return
	}
	for _, line := range sample {
		if line != "…\n" && !strings.Contains(withoutFigures(string(out)), withoutFigures(line)) {
			w.t.Errorf("the page shows %q, but the commands print:\n%s", line, out)
		}
	}
}

var figure = regexp.MustCompile(`sha256:[0-9a-f]+|\d[\d.]*( (\wi)?B| images?|s ago)?`)

// withoutFigures removes what may differ between a sample and a real run: digests, numbers with their units, and column widths.
func withoutFigures(text string) string {
	return strings.Join(strings.Fields(figure.ReplaceAllString(text, "N")), " ")
}
