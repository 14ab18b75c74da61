package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli/imagelist"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/pins"
	"github.com/tidepool-oci/tidepool/proxy/admin"
)

// orders serves as an admin listener that takes every order, and returns what was ordered last.
func orders(t *testing.T) func() string {
	var images []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var o admin.WarmOrder
		if err := json.NewDecoder(r.Body).Decode(&o); err != nil {
			t.Error(err)
		}
		images = append(o.Platforms, o.Images...)
		_, _ = fmt.Fprintf(w, `{"schema":1,"state":%q,"images":%d}`+"\n", pins.StateOver, len(images))
	}))
	t.Cleanup(s.Close)
	t.Setenv("TIDEPOOL_SERVER", s.URL)
	return func() string {
		all := strings.Join(images, " ")
		images = nil
		return all
	}
}

// typed runs a command line, and returns all that it says besides its result.
func typed(t *testing.T, line ...string) (code int, out, said string) {
	var stdout, stderr bytes.Buffer
	root := rootCmd()
	root.SetArgs(line)
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	if err := root.ExecuteContext(t.Context()); err != nil {
		fmt.Fprintln(&stderr, err)
		code = codeOf(err)
	}
	return code, stdout.String(), stderr.String()
}

// Lists of images as people save and paste them.
func TestImageLists(t *testing.T) {
	testenv.Slow(t)
	ordered := orders(t)
	const clean = "redis:7 ghcr.io/corp/web:2.1 r.corp:5000/db"
	wide := "\xff\xfe"
	for _, b := range []byte("redis:7\r\nghcr.io/corp/web:2.1\r\nr.corp:5000/db") {
		wide += string([]byte{b, 0})
	}
	for _, c := range []struct {
		name, text, want, say string
		code                  int
	}{
		{"clean", "redis:7\nghcr.io/corp/web:2.1 # the site\nr.corp:5000/db\n", clean, "", 0},
		{"of Windows", "\ufeffredis:7\r\n\r\n# web\r\nghcr.io/corp/web:2.1 \t\r\nr.corp:5000/db\r\n", clean, "", 0},
		{"UTF-16", wide, clean, "", 0},
		{"CR alone", "redis:7\rghcr.io/corp/web:2.1\rr.corp:5000/db\r", clean, "", 0},
		{"on one line", "redis:7 ghcr.io/corp/web:2.1 r.corp:5000/db", clean, "", 0},
		{"with commas", "redis:7, ghcr.io/corp/web:2.1,r.corp:5000/db", clean, "", 0},
		{"quoted", "\"redis:7\",\n'ghcr.io/corp/web:2.1'\n`r.corp:5000/db`\n", clean, "", 0},
		{"docker images", "REPOSITORY  TAG  IMAGE ID  CREATED  SIZE\nredis  7  0a1b2c3d4e5f  2 days ago  41MB\n<none>  <none>  1a1b2c3d4e5f  2 days ago  41MB\n" +
			"ghcr.io/corp/web  2.1  2a1b2c3d4e5f  2 days ago  9MB\n", "redis:7 ghcr.io/corp/web:2.1", "list:3: <none>:<none> is skipped", 0},
		{"docker images of version 29", "IMAGE  ID  DISK USAGE  CONTENT SIZE  EXTRA\nredis:7  0a1b2c3d4e5f  41MB  11MB  U\n", "redis:7", "", 0},
		{"YAML by grep", "      - image: redis:7\n        imagePullPolicy: Always\n        image: \"ghcr.io/corp/web:2.1\"\n        image: redis:7\n" +
			"db.yaml:        image: 'r.corp:5000/db'\n", clean, "list:2: imagePullPolicy is skipped", 0},
		{"Markdown", "What runs in Oslo\n- redis:7\n* `ghcr.io/corp/web:2.1`\n1. r.corp:5000/db\n", clean, `list:1: "What runs in Oslo" is not an image name`, partlyDone},
		{"links", "docker://redis:7\noci://ghcr.io/corp/chart:1\nhttps://hub.docker.com/_/httpd\nhttps://hub.docker.com/r/prom/prometheus/tags\nhttps://quay.io/repository/corp/tool?tab=tags\n",
			"redis:7 ghcr.io/corp/chart:1 httpd prom/prometheus quay.io/corp/tool", "", 0},
		{"a column of a spreadsheet", "Image\r\nredis:7\r\n", "redis:7", "list:1: Image is skipped", 0},
		{"a quoted column", "\"Images\";\r\n\"redis:7\";\r\n", "redis:7", "list:1: Images is skipped", 0},
		{"a spreadsheet", "Image;Team\r\nredis:7;A, B\r\n;C\r\n\"ghcr.io/corp/web:2.1\";\r\n", "redis:7 ghcr.io/corp/web:2.1", "", 0},
		{"a spreadsheet whose second column has the images", "Team\tImage\n\tredis:7\n", "redis:7", "", 0},
		{"a spreadsheet with a column for tags", "Container image, Version, Team\nredis, 7, A\nghcr.io/corp/web:2.1,,B\n", "redis:7 ghcr.io/corp/web:2.1", "", 0},
		{"a cell with a line break", "Image,Note\nredis:7,\"ask\nweb,ops\"\n\"web:1\ndb:1\",both\n", "redis:7 web:1 db:1", "", 0},
		{"a title with a line break", "\"Owning\nteam\";Image\nA;redis:7\n", "redis:7", "", 0},
		{"a cell with a number sign", "Ticket,Image\nOPS #12,redis:7\n# later\n", "redis:7", "", 0},
		{"a quote that is not closed", "Image,Note\nredis:7,\"a\nweb:1,b\ndb:1,19\" rack\n", "redis:7 web:1 db:1", "", 0},
		{"a row that is too short", "Team,Image\nA,redis:7\nweb:1\n", "redis:7", `list:3: "web:1" has no column`, partlyDone},
		{"Excel's separator", "sep=,\r\nImage,Team\r\nredis:7,A\r\n", "redis:7", "", 0},
		{"Excel's separator and one column", "sep=;\nredis:7\n", "redis:7", "", 0},
		{"a table in Markdown", "| Image | Tag |\n|---|---|\n| `redis` | 7 |\n", "redis:7", "", 0},
		{"mapping.txt", "quay.io/org/app:1=file://org/app:1\ndocker://r.corp/db:2=docker://localhost:55000/db:2\n", "quay.io/org/app:1 r.corp/db:2", "", 0},
		{"a chart with build metadata", "oci://r.corp/charts/app:1.2.3+b7\n", "r.corp/charts/app:1.2.3+b7", "", 0},
		{"columns without titles", "redis:7,production\n", "", "write one image per line, without other columns", misused},
		{"with semicolons", "redis:7;ghcr.io/corp/web:2.1; r.corp:5000/db", clean, "", 0},
		{"out of a page", "```text\nredis:7\n```\n", "redis:7", "", 0},
		{"docker images --format", "redis:7\n<none>:<none>\n", "redis:7", "list:2: <none>:<none> is skipped", 0},
		{"empty", "# none yet\n", "", "list lists no image", misused},
		{"ranges", "app:>=1.2 <2\napp:>=1.2, <2\napp:v1.*\n", "app:>=1.2 <2 app:>=1.2, <2 app:v1.*", "", 0},
		{"prose", "see our wiki\n", "", "is not an image name", misused},
		{"another table", "redis 7 0a1b2c3d4e5f 2 days ago 41MB\n", "", "write one image per line", misused},
		{"a picture", "\x89PNG\r\n\x1a\n\x00\x00", "", "this is not a text file", misused},
		{"a comment in a legacy encoding", "redis:7 # caf\xe9\n", "redis:7", "", 0},
	} {
		t.Chdir(t.TempDir())
		if err := os.WriteFile("list", []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, errs := typed(t, "warm", "-f", "list")
		if got := ordered(); got != c.want || code != c.code || !strings.Contains(errs, c.say) {
			t.Errorf("%s: %d, ordered %q, want %q (%q)\n%s", c.name, code, got, c.want, c.say, errs)
		}
	}
	if code, _, errs := typed(t, "warm", "redis:7 ", "--platform", "linux/amd64, Linux/ARM64"); code != 0 || !strings.HasPrefix(ordered(), "linux/amd64 linux/arm64 redis:7") {
		t.Errorf("%d %s", code, errs)
	}
	if code, _, errs := typed(t, "purge", "--yes", "-f", filepath.Join("..", "nowhere")); code != misused {
		t.Errorf("%d %s", code, errs)
	}
}

// TestImageDocuments reads files in YAML and JSON, as tools and people write them.
func TestImageDocuments(t *testing.T) {
	testenv.Slow(t)
	ordered := orders(t)
	for _, c := range []struct {
		name, text, want, say string
		code                  int
	}{
		{"Compose", "services:\n  db: {image: \"x/db:7\"}\n  web:\n    image: redis:7 # cache\n    init: true\n", "x/db:7 redis:7", "", 0},
		{"a variable", "services:\n  db: {image: redis:7}\n  web: {image: \"web:${TAG}\"}\n", "redis:7", "list:3: \"web:${TAG}\" contains a variable: use the output of", partlyDone},
		{"helm template", "---\n# Source: app/deployment.yaml\nkind: Pod\nspec:\n  containers:\n    - name: a\n      image: \"redis:7\"\n      imagePullPolicy: Always\n" +
			"---\nkind: CustomResourceDefinition\nschema: {image: {type: string, description: of the app}, images: {type: array}}\n", "redis:7", "", 0},
		{"helm install --dry-run", "NAME: app\nMANIFEST:\n---\nspec:\n  image: redis:7\n---\nNOTES:\n1. Open the URL: it\n  is: there\n", "redis:7", "", 0},
		{"a wrong document among others", "image: redis:7\n---\nspec:\n  a: b\n   image: web:1\n", "redis:7 web:1", "", 0},
		{"values of a chart", "image: {registry: quay.io, repository: org/app, tag: 1.20, digest: ''}\nproxy:\n  image:\n    repository: org/proxy\n    tag:\n",
			"quay.io/org/app:1.20", "list:4: \"org/proxy\" has no tag here", partlyDone},
		{"a kustomization", "images:\n- {name: app, newName: r.corp/app, newTag: '1'}\n- {name: web, newTag: '2'}\n", "r.corp/app:1 web:2", "", 0},
		{"kubectl -o json", "{\n\t\"items\": [{\"spec\": {\"image\": \"redis:7\"}, \"status\": {\"image\": \"sha256:0a\"}}]\n}\n", "docker.io/redis:7", "list:2: sha256:0a is skipped", 0},
		{"docker images --format json", "{\"Repository\":\"redis\",\"Tag\":\"7\"}\n{\"Repository\":\"<none>\",\"Tag\":\"<none>\"}\n", "redis:7", "list:2: <none>:<none> is skipped", 0},
		{"crictl images -o json", `{"images": [{"id": "sha256:0a", "repoTags": ["docker.io/library/redis:7"], "repoDigests": []}]}`, "docker.io/library/redis:7", "", 0},
		{"skopeo list-tags", `{"Repository": "quay.io/org/app", "Tags": ["1.0", "1.1"]}`, "quay.io/org/app:1.0 quay.io/org/app:1.1", "", 0},
		{"a no-break space", "services:\n  db:\n    image:\u00a0db:1\n  web:\n\u00a0   image: re\u200bdis:7\n", "db:1 redis:7", "", 0},
		{"no space", "services:\n  db:\n    image:db:1\n  web:\n    image: redis:7\n", "redis:7", "list:3: \"image:db:1\" is ignored", partlyDone},
		{"an anchor", "x-cache: &c redis:7\nservices:\n  a: {image: *c}\n", "redis:7", "", 0},
		{"pasted with tabs", "```yaml\nweb:\n\timage: web:1\n\tcommand: [--image=db:1]\n```\n", "web:1 db:1", "", 0},
		{"not valid", "services:\n  web:\n    image: web:1\n   ports:\n    - 80:80\n", "web:1", `list:5: "- 80:80" is ignored`, partlyDone},
		{"Compose without images", "services:\n  web:\n    build: .\n    depends_on:\n      - db\n", "", "lists no image", misused},
		{"arguments", "image: op:1\nargs:\n- --prometheus-config-reloader=quay.io/p/reloader:v0.7\n- --sidecar-image\n- busybox:1\n- --reloader=org/reload:v0.5\n" +
			"- --listen=localhost:80\n- --service=system/dns:53\n- --url=http://a.b/c:1\n", "op:1 quay.io/p/reloader:v0.7 busybox:1 org/reload:v0.5", "", 0},
		{"variables", "image: op:1\nenv:\n- {name: RELATED_IMAGE_DB, value: 'db:1'}\n- {name: REDIS, value: 'redis:6379'}\n- {name: IMAGE_PULL_POLICY, value: Always}\n" +
			"- {name: AGENT_IMAGE, value: r.corp/agent}\n", "op:1 db:1", `list:6: "r.corp/agent" is ignored: it has no tag`, partlyDone},
		{"variables of Compose", "services:\n  a: {image: 'a:1', environment: [RUNNER_IMAGE=run:2]}\n  b: {image: 'a:1', environment: {HELPER: 'r.corp/h:3'}}\n",
			"a:1 run:2 r.corp/h:3", "", 0},
		{"a ConfigMap", "kind: ConfigMap\ndata:\n  sidecar-image: r.corp/queue:1\n  pod.yaml: |\n    image: busybox:1\n    port: 80\n", "r.corp/queue:1 busybox:1", "", 0},
		{"images of a chart by their names", "images:\n  proxy: envoy:1\n  pullPolicy: Always\n  db: {repository: org/db, tag: '2'}\n", "envoy:1 org/db:2", "", 0},
		{"a tag and a digest", "image: {repository: app, tag: '3', digest: 'sha256:" + strings.Repeat("a", 64) + "'}", "app:3@sha256:" + strings.Repeat("a", 64), "", 0},
		{"oc-mirror", "kind: ImageSetConfiguration\nmirror:\n  platform: {channels: [{name: stable-4.18}]}\n  additionalImages:\n  - name: r.corp/ubi:9\n" +
			"  blockedImages: [{name: alpine}]\n", "r.corp/ubi:9", `list:3: "platform" is ignored`, partlyDone},
		{"regsync", "version: 1\nsync:\n- {source: 'busybox:1', target: 'r.corp/busybox:1', type: image}\n- source: alpine\n  target: r.corp/alpine\n  type: repository\n" +
			"  tags:\n    allow:\n    - latest\n    - '3\\.20'\n    - '3.\\d+'\n", "busybox:1 alpine:latest alpine:3.20", "list:11:", partlyDone},
		{"skopeo sync", "quay.io:\n  images:\n    org/app: ['1.0']\n    org/all: []\n", "quay.io/org/app:1.0", `list:4: "quay.io/org/all" is ignored`, partlyDone},
		{"an array", `["redis:7", "web:1"]`, "redis:7 web:1", "", 0},
		{"nested without end", strings.Repeat("[", 1<<20), "", "is not an image", misused},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			if err := os.WriteFile("list", []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			code, _, errs := typed(t, "warm", "-f", "list")
			if got := ordered(); got != c.want || code != c.code || !strings.Contains(errs, c.say) || c.say == "" && strings.Contains(errs, "list:") {
				t.Errorf("%d, ordered %q, want %q (%q)\n%s", code, got, c.want, c.say, errs)
			}
		})
	}
}

// TestSeveralImageFiles reads each file that is named, whatever their forms are.
func TestSeveralImageFiles(t *testing.T) {
	ordered := orders(t)
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{"a, b": "REPOSITORY TAG\nredis 7\n", "c": "Image\nweb:1\nredis:7\n", "d.yaml": "image: db:1"} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, command := range []string{"warm", "pin"} {
		code, _, errs := typed(t, command, "-f", "a, b", "--file", "c", "-f", "d.yaml")
		if got := ordered(); got != "redis:7 web:1 db:1" || code != 0 {
			t.Errorf("%s: %d, ordered %q\n%s", command, code, got, errs)
		}
	}
	if images, err := imagelist.ReadStrict(rootCmd(), []string{"c", "d.yaml"}, []string{"app"}); err != nil || strings.Join(images, " ") != "app web:1 redis:7 db:1" {
		t.Errorf("%q %v", images, err)
	}
}

// Words about time are no images.
func TestWarmEvery(t *testing.T) {
	ordered := orders(t)
	for _, line := range [][]string{{"warm", "redis:7", "every", "2s"}, {"warm", "redis:7", "--every", "2s"}} {
		code, _, errs := typed(t, line...)
		if got := ordered(); code != misused || got != "" || !strings.Contains(errs, "configuration") {
			t.Errorf("%v: %d, ordered %q: %s", line, code, got, errs)
		}
	}
}
