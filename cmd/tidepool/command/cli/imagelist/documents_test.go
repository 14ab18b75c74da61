package imagelist

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func listOf(t *testing.T, text string) *List {
	t.Helper()
	l, err := Read([]string{"-"}, strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

var someDigest = "sha256:" + strings.Repeat("a", 64)

func TestImagesOfOperatorsChartsAndCompose(t *testing.T) {
	for name, c := range map[string]struct{ text, want, note string }{
		"imageName":               {`spec: {imageName: "ghcr.io/acme/pg:16"}`, "ghcr.io/acme/pg:16", ""},
		"a table in a variable":   {`env: [{name: X_IMAGES, value: "1.0=quay.io/a/k:1\n1.1=quay.io/a/k:2"}]`, "quay.io/a/k:1 quay.io/a/k:2", ""},
		"three parts":             {`driver: {repository: nvcr.io/acme, image: driver, version: "1"}`, "nvcr.io/acme/driver:1", ""},
		"a digest as the version": {`a: {repository: r.corp/a, image: b, version: "` + someDigest + `"}`, "r.corp/a/b@" + someDigest, ""},
		"parts within parts":      {`a: {repository: r.corp, image: a, tag: v1, init: {image: "b:2"}}`, "r.corp/a:v1 b:2", ""},
		"image and tag":           {`image: {image: acme/ctl, tag: v1}`, "acme/ctl:v1", ""},
		"a number in JSON":        {`{"image": {"repository": "acme/ctl", "tag": 1.20}}`, "acme/ctl:1.20", ""},
		"a version beside a tag":  {`spec: {image: "acme/db:v3", version: 3.0.1}`, "acme/db:v3", ""},
		"a Git repository":        {`job: {repository: "https://git.corp/a", image: node}`, "node", ""},
		"a disabled part":         {`gpu: {enabled: false, image: manager}`, "", "manager is skipped: it is not enabled"},
		"built by Compose":        {`services: {a: {image: app-local, build: .}}`, "", "app-local is skipped: Compose builds it"},
		"built and published":     {`services: {a: {image: acme/app, build: {context: .}}}`, "acme/app", ""},
		"a default of Compose":    {`services: {a: {image: "acme/app:${V:-release}"}}`, "acme/app:release", "is read as acme/app:release"},
		"prose":                   {"a:\n  description: For example, quay.io/a/b:1.", "", "-:2: quay.io/a/b:1 is skipped: it looks like an image"},
		"prose about a taken one": {`a: {description: "see quay.io/a/b:1", image: "quay.io/a/b:1"}`, "quay.io/a/b:1", ""},
		"untagged in a ConfigMap": {"data:\n  pod.yaml: |\n    image: docker.io/library/busybox\n    image: a:1\n", "a:1",
			"-:3: docker.io/library/busybox is skipped: it has no tag"},
		"sinker": {"target: {host: r.corp, repository: us}\nsources:\n" +
			"- {repository: a/b, host: quay.io, tag: v1, target: {host: x.corp, repository: c}}\n" +
			"- {repository: a/c, tag: v2}\n- {repository: nginx, digest: '" + someDigest + "'}", "quay.io/a/b:v1 a/c:v2 nginx@" + someDigest, ""},
		"the host of an image":   {`images: [{host: quay.io, repository: a/b, tag: v1}]`, "quay.io/a/b:v1", ""},
		"the host of an ingress": {`image: {host: shop.corp, repository: a/b, tag: v1}`, "a/b:v1", ""},
		"a label":                {`{apiVersion: v1, metadata: {labels: {image: Web}}, spec: {image: "a:1"}}`, "docker.io/a:1", ""},
		"a taint":                {`a: {image: "a:1", args: ["--taint=nvidia.com/gpu:NoSchedule"]}`, "a:1", ""},
		"a list with bullets":    {"- ghcr.io/a/b:1\n- redis:7", "ghcr.io/a/b:1 redis:7", ""},
	} {
		l := listOf(t, c.text)
		got := strings.Join(l.AsRunning(), " ")
		notes := strings.Join(l.notes.lines(), "\n")
		hasNote := strings.Contains(notes, c.note) && (c.note == "") == (notes == "")
		if got != c.want || !hasNote || l.Incomplete() != nil {
			t.Errorf("%s: got %q, the notes %q and %v; want %q, the note %q and no error", name, got, notes, l.Err(), c.want, c.note)
		}
	}
}

func TestNoImageIsLostWhereverItStands(t *testing.T) {
	const image = "r.corp/team/app:1"
	places := []string{`{"x": %s}`, `[%s]`, `{"env": [{"name": "X", "value": %s}]}`, `{"data": {"x": %s}}`, `{"args": [%s]}`,
		`{"repository": "a/b", "tag": "1", "x": %s}`, `{"annotations": {"x": %s}}`}
	for _, value := range []string{`"%s"`, `"run %s now"`, `"a=%s,b=c"`, `"{\"ref\":\"%s\"}"`, `"docker://%s"`, `{"%s": true}`} {
		for _, inner := range places {
			for _, outer := range places {
				for _, head := range []string{`{"apiVersion": "v1", "spec": %s}`, "a:\n  b: %s"} {
					text := fmt.Sprintf(head, fmt.Sprintf(outer, fmt.Sprintf(inner, fmt.Sprintf(value, image))))
					if l := listOf(t, text); !strings.Contains(fmt.Sprint(l.names, l.notes.lines()), image) || l.Err() != nil {
						t.Fatalf("%s: got %q, %q and %v; want the image taken or reported, and no error", text, l.names, l.notes.lines(), l.Err())
					}
				}
			}
		}
	}
}

func TestCredentialsAreNeitherTakenNorPrinted(t *testing.T) {
	for _, text := range []string{
		"apiVersion: v1\nkind: Secret\nstringData: {image: 'r.corp/me:hunter2'}",
		"kind: Secret\nstringData:\n  a: b\n   image: r.corp/me:hunter2",
		`{"items": [{"kind": "Secret", "stringData": {"image": "r.corp/me:hunter2"}}], "apiVersion": "v1"}`,
		"extra: [{kind: Secret, stringData: {image: 'r.corp/me:hunter2'}}]",
		"env: [{name: DB_PASSWORD, value: 'r.corp/me:hunter2'}, {name: URL, value: 'https://me:hunter2@r.corp/a:1'}]",
		"a: {args: [--token, 'r.corp/me:hunter2', '--password=r.corp/me:hunter2']}",
		"a: {image: 'me:hunter2@r.corp/app:1'}",
		"https://me:hunter2@r.corp/app@" + someDigest,
	} {
		l := listOf(t, text)
		if all := fmt.Sprint(l.names, l.notes.lines(), l.Err()); strings.Contains(all, "hunter2") {
			t.Errorf("%s: the password appears in %s", text, all)
		}
	}
}

func TestKubernetesObjectsInAnyForm(t *testing.T) {
	objects := []string{
		`{"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"name": "a", "image": "app:1"}]},
		"status": {"containerStatuses": [{"name": "a", "image": "r.corp/alias:1", "imageID": "docker.io/library/app@` + someDigest + `"}]}}`,
		`{"apiVersion": "v1", "kind": "Pod", "spec": {"containers": [{"image": "job:1"}, {"image": "db:2"}]}, "status": {"phase": "Succeeded"}}`,
		`{"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": {"spec": {"containers": [{"image": "app:1"}, {"image": "db:2"}]}}}}`,
		`{"apiVersion": "v1", "kind": "Node",
		"status": {"images": [{"names": ["r.corp/unused:1"]}], "nodeInfo": {"operatingSystem": "linux", "architecture": "arm64"}}}`,
	}
	items := strings.Join(objects, ",")
	asJSON := `{"apiVersion": "v1", "items": [` + items + `], "kind": "List"}`
	var list any
	if err := json.Unmarshal([]byte(asJSON), &list); err != nil {
		t.Fatal(err)
	}
	asYAML, err := yaml.Marshal(list)
	if err != nil {
		t.Fatal(err)
	}
	padding := strings.Repeat(`{"note": "`+strings.Repeat("x", maxSize/4)+`"},`, 4)
	for form, text := range map[string]string{
		"JSON":        asJSON,
		"YAML":        string(asYAML),
		"items first": `{"items": [` + items + `], "kind": "List", "apiVersion": "v1"}`,
		"in a fence":  "```json\n" + asJSON + "\n```\n",
		"an array":    "[" + items + "]",
		"a stream":    strings.Join(objects, "\n"),
		"documents":   strings.Join(objects, "\n---\n"),
		"very large":  `{"items": [` + padding + items + `], "apiVersion": "v1"}`,
	} {
		if testing.Short() && len(text) > maxSize {
			continue
		}
		l := listOf(t, text)
		got := fmt.Sprint(l.InUse(), l.AsRunning(), l.NamesAndDigests(), l.Platforms(), l.notes.lines(), l.Err())
		const want = "[~db:2 ~app:1@D] [~job:1 ~db:2 ~app:1@D] [~app:1 ~job:1 ~db:2 ~app:1@D] [linux/arm64] [] <nil>"
		if got = strings.NewReplacer("docker.io/", "~", someDigest, "D").Replace(got); got != want {
			t.Errorf("%s: got %s, want %s", form, got, want)
		}
	}
	if truncated, _, _ := strings.Cut(string(asYAML), "kind: List"); listOf(t, truncated).Err() == nil {
		t.Error("want an error for YAML that ends within its items")
	}
}

func TestWhatIsNotTakenIsReportedWithItsLine(t *testing.T) {
	const flux = "apiVersion: source.toolkit.fluxcd.io/v1\n"
	for name, c := range map[string]struct{ text, taken, reported string }{
		"Compose include": {"include:\n  - db.yaml\n  - path: [a/compose.yml]\nservices: {a: {image: 'a:1'}}", "a:1", "2 db.yaml, 3 a/compose.yml"},
		"only an include": {"include:\n  - db.yaml", "", "2 db.yaml"},
		"Compose extends": {"services:\n  a:\n    extends: {file: common.yml, service: web}\n  b: {extends: {service: a}}", "", "3 common.yml"},
		"Compose ports and volumes": {"services: {a: {image: 'a:1', ports: ['80:80', '53:53/udp'], volumes: ['./c.yaml:/c.yaml', 'data:/d'],\n" +
			"user: '10:10', links: ['db:database'], environment: {DB: 'db:5432', WEB: 'web:80'}}}", "a:1", ""},
		"Flux OCIRepository": {flux + "spec:\n  url: oci://ghcr.io/a/charts/b\n  ref: {tag: 1.2.3}", "", "3 ghcr.io/a/charts/b"},
		"Flux HelmRelease":   {flux + "metadata: {labels: {chart: x-1.0}}\nspec:\n  chart: {spec: {chart: podinfo}}", "", "4 podinfo"},
		"Kustomize": {"apiVersion: kustomize.config.k8s.io/v1beta1\nresources: [../base]\nhelmCharts: [{name: redis}]\nimages:\n" +
			"- {name: a, newName: r.corp/a}\n- {name: b, newName: r.corp/b, newTag: '2'}", "r.corp/b:2", "2 ../base, 3 redis, 5 r.corp/a"},
		"GitLab": {"include: [{remote: 'https://git.corp/a.yml?token=hunter2'}]\ntest:\n  image: ruby:3\n  extends: .base\n  services:\n" +
			"  - postgres\n  - {name: 'redis:alpine', alias: cache}", "ruby:3", "1 https://git.corp/a.yml, 6 postgres, 7 redis:alpine"},
		"GitHub": {"jobs:\n  a:\n    container: node:lts\n    strategy: {matrix: {include: [{os: linux}]}}\n    steps:\n" +
			"    - uses: actions/checkout@v4\n    - uses: docker://alpine:3.8\n    - run: docker run golang:1.26-alpine\n" +
			"  b: {uses: a/b/.github/workflows/c.yml@v1}", "alpine:3.8", "3 node:lts, 8 golang:1.26-alpine, 9 a/b/.github/workflows/c.yml@v1"},
		"Istio":                    {"pilot: {hub: gcr.io/istio, image: pilot, tag: 1.22.0}", "gcr.io/istio/pilot:1.22.0", ""},
		"Istio's global hub":       {"global: {hub: gcr.io/istio, tag: 1.22.0}\npilot: {hub: '', image: pilot}", "", "1 gcr.io/istio, 2 pilot"},
		"an image without a name":  {"image: {registry: quay.io/org, tag: v1}\na: {image: ctl}\nb: {image: 'web:1'}", "web:1", "2 ctl"},
		"a global registry":        {"global: {imageRegistry: quay.io/org}\na: {image: ctl}", "", "2 ctl"},
		"another image's registry": {"image: {registry: quay.io, repository: a/b, tag: v1}\ninit: {image: busybox}", "quay.io/a/b:v1 busybox", ""},
		"an empty tag": {"a: {image: {name: r.corp/a, version: ''}}\nb: {image: r.corp/b, tag: null}\nc: {image: {name: r.corp/c, version: v2}}",
			"r.corp/c:v2", "1 r.corp/a, 2 r.corp/b"},
		"only a name":            {"controller: {image: {name: controller}}\nweb: {image: {name: 'web:1'}}", "web:1", "1 controller"},
		"a registry, but no tag": {"app: {registry: r.corp, image: web}", "", "1 r.corp/web"},
		"the rules of a role":    {"apiVersion: v1\nrules: [{resources: [pods]}]\nspec: {image: 'a:1'}", "docker.io/a:1", ""},
	} {
		l := listOf(t, c.text)
		var reported []string
		said := strings.Join(append(l.notes.lines(), l.wrong.lines()...), "\n")
		for _, m := range regexp.MustCompile(`(?m)^-:(\d+): "?([^\s"]+)`).FindAllStringSubmatch(said, -1) {
			reported = append(reported, m[1]+" "+m[2])
		}
		slices.Sort(reported)
		if taken := strings.Join(l.names, " "); taken != c.taken || strings.Join(reported, ", ") != c.reported {
			t.Errorf("%s: took %q and reported %q, want %q and %q", name, taken, reported, c.taken, c.reported)
		}
	}
}

func TestAnIncludedFileThatIsPassedTooIsNotReported(t *testing.T) {
	dir := t.TempDir()
	var files []string
	for name, text := range map[string]string{"compose.yaml": "include: [./db.yaml]", "db.yaml": "services: {db: {image: 'db:1'}}"} {
		files = append(files, filepath.Join(dir, name))
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if l, err := Read(files, nil); err != nil || l.notes.count > 0 || !slices.Equal(l.names, []string{"db:1"}) {
		t.Errorf("got %+v and %v, want db:1 and no warning", l, err)
	}
}
