package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestWebUI uses every view and action in a real browser, by keyboard. Its parts share the browser, because starting one is expensive.
func TestWebUI(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	for _, part := range []struct {
		name string
		run  func(*testing.T, context.Context)
	}{
		{"without rules", func(t *testing.T, ctx context.Context) { usesEverything(t, ctx, false) }},
		{"with rules", func(t *testing.T, ctx context.Context) { usesEverything(t, ctx, true) }},
		{"readers", readersSeeTheirImages},
		{"states", everyStateIsTrue},
		{"dialogs and space", operatorIsToldWhatHappens},
		{"purges", purgesDoWhatTheDialogSays},
		{"copying", copiedTextWorks},
		{"own CA", copiedFilesTrustOwnCA},
		{"results", resultsAreWhatClientsGet},
		{"offline members", differingMembersAreNamed},
		{"figures", figuresAgree},
		{"problems", problemsAreGroupedByCause},
		{"views agree", viewsAgree},
		{"demo", demoServes},
	} {
		t.Run(part.name, func(t *testing.T) {
			if part.name != "readers" {
				testenv.Extended(t)
			}
			part.run(t, ctx)
		})
	}
}

// hostile returns text that would run, load something or break the layout if it were treated as markup.
func hostile(field string) string {
	return `<img src=x onerror=alert(1)>'"</td><script>alert(2)</script>` + field + strings.Repeat("W", 90)
}

func jsonItem(mediaType, format string, args ...any) origintest.Item {
	c := origintest.Bytes(fmt.Appendf(nil, format, args...))
	return origintest.Item{MediaType: mediaType, Digest: c.Digest(), Size: c.Size(), Content: c}
}

// hostileFields are the fields of hostileImage and its attachment that the view of the image shows.
var hostileFields = []string{"label key", "label value", "command", "layer type", "index key", "index value", "manifest value", "os",
	"artifact type"}

func hostileImage() *origintest.Image {
	q := func(field string) string { return quoted(hostile(field)) }
	first, second := jsonItem("application/vnd.oci.image.layer.v1.tar", "first"), jsonItem(hostile("layer type"), "second")
	config := jsonItem(content.TypeConfig, `{"os":"linux","architecture":"amd64","created":%s,"history":[{"created_by":%s}],
		"config":{"Labels":{%s:%s,"__proto__":"x","org.opencontainers.image.url":"javascript:alert(3)"}}}`,
		q("created"), q("command"), q("label key"), q("label value"))
	manifest := jsonItem(origintest.OCIManifest, `{"schemaVersion":2,"mediaType":%q,"config":%s,"layers":[%s,%s],"annotations":{"a":%s}}`,
		origintest.OCIManifest, quoted(config.Descriptor), quoted(first.Descriptor), quoted(second.Descriptor), q("manifest value"))
	entry := manifest.Descriptor
	entry.Platform = &origintest.Platform{OS: hostile("os"), Architecture: "amd64"}
	top := jsonItem(origintest.OCIIndex, `{"schemaVersion":2,"mediaType":%q,"manifests":[%s],"annotations":{%s:%s}}`,
		origintest.OCIIndex, quoted(entry), q("index key"), q("index value"))
	return &origintest.Image{Top: top, Manifests: []origintest.Item{manifest, top}, Blobs: []origintest.Item{config, first, second}}
}

const helmChartType = "application/vnd.cncf.helm.chart.content.v1.tar+gzip"

func helmChart() *origintest.Image {
	config, archive := jsonItem("application/vnd.cncf.helm.config.v1+json", `{"name":"web"}`), jsonItem(helmChartType, "files")
	chart := jsonItem(origintest.OCIManifest, `{"schemaVersion":2,"config":%s,"layers":[%s]}`, quoted(config.Descriptor), quoted(archive.Descriptor))
	return &origintest.Image{Top: chart, Manifests: []origintest.Item{chart}, Blobs: []origintest.Item{config, archive}}
}

// uiSite is a server with cached and pushed images. With rules, ann is an operator and bob may pull some images.
type uiSite struct {
	*tidepool
	registry *origintest.Origin
	login    string // "ann:secret@", for URLs
}

const uiRules = `access:
  htpasswd: %s
  rules:
    - {who: "user:ann", may: [pull, push, delete, admin]}
    - {who: "user:bob", may: pull, on: [docker.io/library/app, "apps.test/team/**", "apps.test/public/**"]}
    - {who: anyone, may: pull, on: "apps.test/public/**"}
`

func newUISite(t *testing.T, withRules bool) *uiSite {
	s := &uiSite{registry: origintest.New()}
	s.registry.RateLimit(100, 6*time.Hour, "192.0.2.7")
	conf := "uplink: {price: 1000}\nnetworks: {lab: 127.0.0.0/8}\nadmit: {rules: [{on: 'docker.io/library/new*', age: 3d, if_none: refuse}]}\n" +
		"push: {rules: [{on: 'apps.test/library/immutable*', immutable: true}]}\n"
	if withRules {
		hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
		must(t, err)
		conf += fmt.Sprintf(uiRules, mustWrite(t, filepath.Join(t.TempDir(), "users"), fmt.Sprintf("ann:%s\nbob:%[1]s\n", hash)))
		s.login = "ann:secret@"
	}
	s.tidepool = serve(t, "--upstream", "docker.io="+origintest.Serve(t, s.registry).URL, "--hosted", hosted,
		"--config", mustWrite(t, filepath.Join(t.TempDir(), "config.yaml"), conf))
	for n, name := range []string{"app", "db"} {
		s.registry.PutImage("library/"+name, "1", origintest.Spec{Seed: uint64(n)})
		s.request("GET", "/v2/library/"+name+"/manifests/1", "", nil)
		s.request("GET", "/v2/library/"+name+"/manifests/1", "", nil)
	}
	for _, name := range []string{"public/tool", "team/api", "secret/plans"} {
		s.push(name, "Stable", origintest.Build(origintest.Spec{Seed: 5}))
	}
	return s
}

// request sends a request to the client listener as the operator. It returns the status and the digest of the response.
func (s *uiSite) request(method, path, mediaType string, body []byte) (status int, digest string) {
	s.t.Helper()
	req, err := http.NewRequest(method, "http://"+s.login+s.addr+path, bytes.NewReader(body))
	must(s.t, err)
	req.Header.Set("Content-Type", mediaType)
	res, err := http.DefaultClient.Do(req)
	must(s.t, err)
	_, err = io.Copy(io.Discard, res.Body)
	must(s.t, err)
	must(s.t, res.Body.Close())
	return res.StatusCode, res.Header.Get("Docker-Content-Digest")
}

// serves checks which digest clients get for a tag; "": none.
func (s *uiSite) serves(repo, tag, want string) {
	s.t.Helper()
	if status, got := s.request("GET", "/v2/"+repo+"/manifests/"+tag, "", nil); got != want {
		s.t.Fatalf("a pull of %s:%s gets %d and %q, want %q", repo, tag, status, got, want)
	}
}

func (s *uiSite) push(repo, tag string, img *origintest.Image) {
	s.t.Helper()
	base := "/v2/" + hosted + "/" + repo
	for _, b := range img.Blobs {
		s.request("POST", base+"/blobs/uploads/?digest="+b.Digest.String(), "application/octet-stream", b.Content.Bytes())
	}
	for _, m := range img.Manifests {
		name := m.Digest.String()
		if m.Digest == img.Top.Digest && tag != "" {
			name = tag
		}
		if status, _ := s.request("PUT", base+"/manifests/"+name, m.MediaType, m.Content.Bytes()); status != http.StatusCreated {
			s.t.Fatalf("pushing %s to %s: status %d", name, repo, status)
		}
	}
}

// usesEverything goes through the console as an operator.
func usesEverything(t *testing.T, ctx context.Context, withRules bool) {
	s, b := newUISite(t, withRules), tab{t, ctx}
	b.open("http://" + s.login + s.admin + "/")
	if withRules || testenv.Long { // by default the views are checked once, and the actions both ways
		showsEveryView(s, b)
		showsHostileTextAsText(s, b)
	}
	carriesOutActions(s, b)
}

func showsEveryView(s *uiSite, b tab) {
	s.request("GET", "/v2/library/typo/manifests/1", "", nil)
	before := s.registry.Count()
	b.goTo("#/", "Outage readiness", "Hit rate", "Time to first byte", "at 1000 per GB", "2 of 100 pulls used", "Disk",
		"Largest repositories")
	b.until(`document.querySelector("progress[aria-label^='Pulls used']").position === 0.02`) // it fills up, as the disk's does
	const wantTicks = "2 6 6K 8.0 GiB 1.0 MiB 2.0 MiB 60 ms"
	if got := b.eval(`import("/page/chart.js").then(({axisTop, scales: {count, bytes, seconds}}) =>
		[[0, count], [5, count], [4969, count], [7 * 2 ** 30, bytes], [1000 * 1000, bytes], [2 ** 20, bytes], [0.052, seconds]]
			.map(([highest, scale]) => scale.tick(axisTop(highest, scale))).join(" ").replaceAll("\u00a0", " "))`); got != wantTicks {
		b.t.Errorf("the axes end at %q, want %q", got, wantTicks)
	}
	b.press("30 days")
	b.sees("a[aria-current]", "30 days")
	b.until(`document.title === "Healthy · Overview · tidepool"`) // in spite of the typo
	b.isSound("overview")
	b.until(`!/%.* from the cache/.test(document.body.innerText)`) // there is one hit rate
	if got := b.eval(`import("/page/overview.js").then(m => [1, 52]
		.filter(safe => m.readiness({outage: {in_use: 52, safe}}).some(e => e?.matches?.("progress.warning"))).join())`); got != "1" {
		b.t.Errorf("the readiness bar warns with %q of 52 safe images, want it to with 1", got)
	}

	b.press("Images")
	b.sees("main", "docker.io/library/db", "apps.test/team/api", "1–5 of 5")
	b.isSound("images")
	b.keys("/")
	b.until(`document.activeElement.id === "search"`)
	b.enter("#search", "TEAM")
	b.lacks("docker.io/library/db")
	b.press("apps.test/team/api")
	b.press("Stable")
	b.sees("main", "docker pull "+s.addr+"/apps.test/team/api:Stable", "linux/amd64", "origintest layer 0", "pushed or imported")
	b.eval(`history.go(-2), ""`)
	b.until(`location.hash === "#/images?search=TEAM" && document.getElementById("search")?.value === "TEAM"`)

	b.goTo("#/tags?filter=cached&sort=-name", "1–2 of 2")
	b.sees("tbody tr:first-child", "docker.io/library/db:1")
	b.isSound("tags")
	b.goTo("#/tags?search=nothing", "No stored image matches")
	b.goTo("#/image/app:1", "docker.io/library/app:1", "Tag history", "127.0.0.1", "last reported for the tag")
	b.press("Copy the pull command")
	b.sees("#toast", "Copied")
	b.goTo("#/image/app:none", "is not stored here")
	b.goTo("#/upstreams?by=named", "Reachable", "Not used yet", "registry.k8s.io", "lab")
	b.isSound("upstreams")
	b.goTo("#/cluster", "not part of a cluster")
	b.goTo("#/activity", "No download is running", "docker.io/library/typo:1", "No pull was slow", "Recent pulls", "docker.io/library/app:1")
	b.isSound("activity")
	b.goTo("#/setup?client=containerd", "hosts.toml", "http://"+s.addr)
	b.isSound("setup")
	if got := b.eval(`import("/page/clients.js").then(m => ["http://cache.corp:5000", "https://cache.corp", "http://localhost:5000"]
		.filter(url => m.pullExample(url).some(p => p?.textContent?.includes("insecure-registries"))).join())`); got != "http://cache.corp:5000" {
		b.t.Errorf("insecure-registries is mentioned for %q, want it only for a remote server without TLS", got)
	}
	b.goTo("#/no-such-view", "Page not found")
	if s.registry.Count() != before {
		b.t.Errorf("viewing has sent requests upstream: %v", s.registry.Requests()[before:])
	}

	layer := s.registry.PutImage("library/big", "1",
		origintest.Spec{Layers: []origintest.Layer{{Size: 1 << 20, Form: origintest.Raw}}}).Variants[0].Layers[0]
	stalled := s.registry.When(origintest.Of(layer.Digest)).StallAt(1 << 19)
	res, err := http.Get("http://" + s.login + s.addr + "/v2/library/big/blobs/" + layer.Digest.String())
	must(b.t, err)
	b.goTo("#/activity", "docker.io/library/big@sha256:", "of 1.0 MiB")
	stalled.Release()
	must(b.t, res.Body.Close())

	for n := range 51 {
		img := origintest.Build(origintest.Spec{Seed: 5})
		s.request("PUT", fmt.Sprintf("/v2/%s/team/api/manifests/v%02d", hosted, n), img.Top.MediaType, img.Top.Content.Bytes())
	}
	b.goTo("#/tags/apps.test/team/api", "1–50 of 52")
	b.press("Next")
	b.sees("main", "51–52 of 52", "v50")
}

func showsHostileTextAsText(s *uiSite, b tab) {
	img := hostileImage()
	s.push("evil", "1", img)
	s.push("evil", "", origintest.BuildArtifact(img.Top.Descriptor, hostile("artifact type"), origintest.Bytes([]byte(hostile("report")))))
	var texts []string
	for _, field := range hostileFields {
		texts = append(texts, hostile(field))
	}
	b.goTo("#/image/apps.test/evil:1", texts...)
	b.press("Artifact")
	b.sees("pre", hostile("report"))
	b.isSound("hostile-image")
	b.goTo("#/tags/apps.test/evil", hostile("os"))
	b.isSound("hostile-tags")
}

// carriesOutActions checks each action by what clients get afterwards.
func carriesOutActions(s *uiSite, b tab) {
	const app = "library/app"
	_, old := s.request("GET", "/v2/"+app+"/manifests/1", "", nil)
	b.goTo("#/image/docker.io/library/app:1")
	b.press("Pin ")
	b.sees("h1", "Pinned")
	b.press("Unpin ")
	b.sees("#toast", "no longer pinned")

	moved := s.registry.PutImage(app, "1", origintest.Spec{Seed: 9}).Top.Digest.String()
	b.press("Refresh ")
	b.sees(".copyable", moved)
	s.serves(app, "1", moved)
	b.confirm("Recall", "<b>GHSA-1</b>", "is recalled")
	b.sees("main", "get an earlier image", "Clients do not get "+moved[:19])
	b.sees(".facts > div", "Clients get", old)
	b.isSound("withheld")
	b.goTo("#/image/docker.io/library/app@"+moved, "An error: pulls fail")
	b.goTo("#/images?sort=size")
	b.sees("tr", "docker.io/library/app", "1 recalled", "KiB")
	b.isSound("largest")
	s.serves(app, "1", old)
	b.goTo("#/recalled", "<b>GHSA-1</b>", "tidepool recall")
	b.isSound("recalled")
	b.confirm("Undo recall", "", "no longer recalled")
	s.serves(app, "1", moved)

	b.goTo("#/image/docker.io/library/app:1")
	b.confirm("Roll back", "", "now points to")
	s.serves(app, "1", old)
	b.confirm("Release", "", "is no longer held")
	s.serves(app, "1", moved)

	waiting := s.registry.PutImage("library/new", "1", origintest.Spec{Seed: 10}).Top.Digest.String()
	s.serves("library/new", "1", "")
	b.goTo("#/upstreams")
	b.confirm("Go offline", "", "Offline mode is on")
	s.serves("library/unknown", "1", "")
	b.goTo("#/", "Offline mode is on", "docker.io/library/new:1 is in quarantine")
	b.until(`document.title.startsWith("Healthy")`) // rules and settings at work are no problems
	b.goTo("#/upstreams")
	b.press("Go online all upstreams")
	b.sees("#toast", "Offline mode is off")
	b.press("Reload ")
	b.sees("#toast", "was reloaded")
	b.goTo("#/quarantined", "docker.io/library/new:1")
	b.isSound("quarantined")
	b.press("docker.io/library/new:1")
	b.sees("main", "is in quarantine, so pulls fail")
	b.confirm("Admit", "tested", "is admitted")
	s.serves("library/new", "1", waiting)

	b.goTo("#/tags/docker.io/library/db")
	b.press("Purge docker.io")
	b.press("Cancel")
	b.press("Purge docker.io")
	b.sees("dialog[open]", "Purge: docker.io/library/db:1")
	b.press("Purge")
	b.sees("main", "has no stored image")
	b.goTo("#/image/apps.test/secret/plans:Stable")
	b.confirm("Delete", "", "was deleted")
	s.serves(hosted+"/secret/plans", "Stable", "")
}

// readersSeeTheirImages checks the console without the admin permission, and the start page.
func readersSeeTheirImages(t *testing.T, ctx context.Context) {
	s, b := newUISite(t, true), tab{t, ctx}
	b.open("http://bob:secret@" + s.admin + "/")
	b.goTo("#/", "Pulls saved", "from the cache")
	b.goTo("#/images", "docker.io/library/app", "apps.test/team/api", "1–3 of 3")
	b.goTo("#/image/docker.io/library/app:1", "docker pull")
	b.until(`[...document.querySelectorAll("main button")].every(b => b.textContent === "Copy") && document.querySelectorAll(".tabs a").length === 2`)
	b.lacks("Pulled by")
	b.goTo("#/image/docker.io/library/db:1", "is not stored here")
	b.goTo("#/activity", "requires the admin permission")

	s.push("team/web", "1.0.0_b7", helmChart())
	b.goTo("#/image/apps.test/team/web:1.0.0_b7", "helm pull oci://"+s.addr+"/apps.test/team/web --version 1.0.0+b7 --plain-http", helmChartType)
	b.lacks("unspecified")

	signed := origintest.Build(origintest.Spec{Seed: 6}) // its signature keeps the repository in the catalog
	s.push("public/emptied", "1", signed)
	s.push("public/emptied", "", origintest.BuildArtifact(signed.Top.Descriptor, "application/spdx+json", origintest.Bytes([]byte("packages"))))
	s.request("DELETE", "/v2/"+hosted+"/public/emptied/manifests/1", "", nil)

	shown := func(catalog string) {
		t.Helper()
		b.until(`[...document.querySelectorAll("td a")].map(a => a.textContent).join(" ") === ` + quoted(catalog))
	}
	b.open("http://" + s.addr + "/why?image=apps.test/public/tool:1")
	b.until(`getComputedStyle(document.querySelector(".card")).borderStyle === "solid"`)
	b.isSound("why")
	b.open("http://" + s.addr + "/")
	shown("apps.test/public/tool")
	b.goTo("#/tags/apps.test/secret/plans", "apps.test/public/tool", "/etc/docker/daemon.json")
	b.isSound("start")
	b.press("Log in to see more")
	b.enter("[name=username]", "bob\twrong\r")
	b.sees("main", "password is wrong")
	b.enter("[name=username]", "bob\tsecret\r")
	shown("apps.test/public/tool apps.test/team/api apps.test/team/web")
	b.press("apps.test/team/api")
	b.sees("main", "docker pull "+s.addr+"/apps.test/team/api:Stable")
	b.press("Which digest?")
	b.sees("[role=status]", "A pull gets sha256:", "apps.test/team/api:Stable was pushed")
	b.isSound("start-tags")
	b.enter("[name=image]", "apps.test/secret/plans:Stable\r")
	b.sees("[role=status]", "A pull fails")
	b.eval(`history.back(), ""`)
	b.sees("main", "A pull gets sha256:", "docker pull "+s.addr+"/apps.test/team/api:Stable")
	b.until(`document.querySelector("[name=image]").value === "apps.test/team/api:Stable"`)
	// Together with TestStartPageRevealsNothing: the page has no source of information but the registry API and /why.
	b.until(`performance.getEntriesByType("resource").every(r => ["/page/", "/v2/", "/why?"].some(dir => r.name.startsWith(location.origin + dir)))`)
	b.sees("header", "bob")
	b.press("Log out")
	shown("apps.test/public/tool")
}

// demoServes opens the address that tidepool demo --serve prints.
func demoServes(t *testing.T, ctx context.Context) {
	binary, err := program()
	must(t, err)
	dir := t.TempDir()
	demo := start(t, func(cmd *exec.Cmd) { cmd.Env = append(programtest.Environment(dir), "TMPDIR="+dir) }, binary, "demo", "--serve")
	var address []string
	demo.await(t, "the address is printed", func() bool {
		output, _ := os.ReadFile(demo.Log) // it may not exist yet
		address = regexp.MustCompile(`Web UI: +(\S+)`).FindStringSubmatch(string(output))
		return address != nil
	})
	b := tab{t, ctx}
	b.open(address[1])
	b.sees("header", "Sample data", "Healthy")
	b.goTo("#/", "would survive an outage", "is in quarantine", "is recalled")
	b.goTo("#/image/docker.io/library/nginx:1.27", "SBOM", "Scan report", "Roll back", "org.opencontainers.image.title")
	b.isSound("demo-image")
	b.goTo("#/image/docker.io/library/node:22-alpine", "Newer image quarantined", "Clients do not get", "describes the image that they get")
	b.until(`["suggested", "danger"].map(kind => [...document.querySelectorAll(".heading button." + kind)].map(b => b.textContent))
		.join(" ") === "Admit Recall"`)
	b.isSound("demo-quarantined")
	if code := demo.stop(t); code != 0 || len(glob(t, filepath.Join(dir, "tidepool-demo-*"))) > 0 {
		t.Errorf("the demo has exited with %d, want 0 and no files left", code)
	}
	b.sees("#state", "Not responding")
}
