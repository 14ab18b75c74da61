package scenario

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/legacy"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/members"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// described checks answers against the description that a tidepool gives of its admin listener.
type described struct {
	*pool
	routes routers.Router
	unseen map[string]bool // "GET /livez 200"
	doc    *openapi3.T
}

func describedBy(t *testing.T, w *pool) *described {
	t.Helper()
	a := w.admin("/api/openapi.yaml")
	a.is(t, http.StatusOK)
	a.has(t, "Content-Type", "application/yaml")
	doc, err := openapi3.NewLoader().LoadFromData(a.body)
	if err != nil {
		t.Fatal(err)
	}
	for name, schema := range doc.Components.Schemas {
		checkClosed(t, name, schema.Value)
	}
	doc.Servers = openapi3.Servers{{URL: "http://" + w.AdminAddr.String()}}
	d := &described{pool: w, unseen: map[string]bool{}, doc: doc}
	if d.routes, err = legacy.NewRouter(doc); err != nil {
		t.Fatal(err)
	}
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			for status := range op.Responses.Map() {
				d.unseen[method+" "+path+" "+status] = true
			}
		}
	}
	return d
}

// check asks, and fails where the answer is not as described.
func (d *described) check(t *testing.T, method, path, body string, headers ...string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+d.AdminAddr.String()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	route, params, err := d.routes.FindRoute(req)
	if err != nil {
		t.Fatalf("%s %s: %v", method, path, err)
	}
	res, err := d.client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	delete(d.unseen, strings.Join([]string{method, route.Path, res.Status[:3]}, " "))
	in := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: req, PathParams: params, Route: route},
		Status:                 res.StatusCode, Header: res.Header, Body: io.NopCloser(bytes.NewReader(answer)),
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	}
	if err := openapi3filter.ValidateResponse(t.Context(), in); err != nil {
		t.Errorf("%s %s: %s is not as described (if that is intended, %s): %v\n%s", method, path, res.Status, howToDescribe, err, answer)
	}
	if res.Header.Get("Content-Type") == ndjson {
		d.checkLines(t, answer)
	}
}

const ndjson = "application/x-ndjson"

func init() {
	openapi3filter.RegisterBodyDecoder(ndjson, func(body io.Reader, _ http.Header, _ *openapi3.SchemaRef, _ openapi3filter.EncodingFn) (any, error) {
		b, err := io.ReadAll(body)
		return string(b), err
	})
}

// checkLines checks an answer that has a document on each line: events, and at last a summary.
func (d *described) checkLines(t *testing.T, answer []byte) {
	t.Helper()
	lines := bytes.Split(bytes.TrimSpace(answer), []byte("\n"))
	for n, line := range lines {
		name := "WarmEvent"
		if n == len(lines)-1 {
			name = "WarmSummary"
		}
		var v any
		if err := json.Unmarshal(line, &v); err != nil {
			t.Errorf("%s: %v", line, err)
		} else if err := d.doc.Components.Schemas[name].Value.VisitJSON(v); err != nil {
			t.Errorf("%s is no %s: %v", line, name, err)
		}
	}
}

// TestAnswersAsDescribed checks that the admin listener gives each response that openapi.yaml describes, in the
// described form.
func TestAnswersAsDescribed(t *testing.T) {
	testenv.Slow(t)
	// A running CPU profile provokes a 409. It starts outside the bubble, because pprof keeps a channel for the life of the process.
	// An error means that -cpuprofile has started one already.
	if err := pprof.StartCPUProfile(io.Discard); err == nil {
		defer pprof.StopCPUProfile()
	}
	bubble(t, "as it runs", func(t *testing.T) {
		o := origintest.New()
		img, other := o.PutImage(repo, "latest", origintest.Spec{}), o.PutImage(repo, "other", origintest.Spec{Seed: 1})
		o.RateLimit(100, 6*time.Hour, "192.0.2.7")
		disk := new(diskFS)
		w := inBubble(t, o, plan{file: "upstreams: {docker.io: {requests: 100/m}}\n", environment: server.Environment{FS: disk, Reload: reloadsNothing}})
		w.pulls("latest", img)
		w.pulls("latest", img)
		d := describedBy(t, w)
		for _, path := range []string{"/livez", "/readyz", "/healthz", "/healthz?verbose", "/metrics", "/api/openapi.yaml", "/api/v1/listener",
			"/api/v1/status/buildinfo", "/api/v1/status", "/api/v1/saved", "/api/v1/inventory", "/api/v1/offline"} {
			d.check(t, "GET", path, "")
		}
		ask := func(path, body string) {
			d.check(t, "POST", path, body, "Content-Type", "application/json")
			d.check(t, "POST", path, `{"images":7}`, "Content-Type", "application/json")
			d.check(t, "POST", path, body, "Content-Type", "text/plain")
			d.check(t, "POST", path, body, "Content-Type", "application/json", "Sec-Fetch-Site", "cross-site")
		}
		ask("/api/v1/warm", `{"images":["app","missing:1"],"pin":true,"referrers":"never"}`)
		d.check(t, "GET", "/api/v1/pins", "")
		d.check(t, "GET", "/api/v1/ring", "")
		d.check(t, "GET", "/api/v1/history?image=app", "")
		d.get("/v2/library/none/manifests/1", "X-Request-Id", "a-failed-one")
		d.check(t, "GET", "/api/v1/images", "")
		d.check(t, "GET", "/api/v1/images?limit=0", "")
		d.check(t, "GET", "/api/v1/pulled?since=2h", "")
		d.check(t, "GET", "/api/v1/replaced", "")
		d.check(t, "GET", "/api/v1/days", "")
		d.check(t, "GET", "/api/v1/downloads", "")
		d.check(t, "GET", "/api/v1/setup", "")
		d.check(t, "GET", "/api/v1/clients", "")
		d.check(t, "GET", "/api/v1/clients", "", "X-Forwarded-For", "10.0.0.1")
		d.check(t, "GET", "/api/v1/report?days=7", "")
		d.check(t, "GET", "/api/v1/report?days=0", "")
		d.check(t, "GET", "/api/v1/about", "")
		for _, path := range []string{"session", "setup/clients?url=http://a:1", "setup/clients?url=", "traffic", "traffic?period=year", "slow", "recent",
			"repositories", "repositories?sort=size", "repositories?limit=0",
			"tags", "tags?limit=0", "image?image=app", "image?image=none", "attachment?image=app",
			"attachment?image=none"} {
			d.check(t, "GET", "/api/v1/"+path, "")
		}
		ask("/api/v1/delete", `{"image":"app"}`)
		d.check(t, "GET", "/api/v1/log", "")
		d.check(t, "PUT", "/api/v1/log", `{"level": "warn"}`, "Content-Type", "application/json")
		d.check(t, "PUT", "/api/v1/log", `{"level": "loud"}`, "Content-Type", "application/json")
		d.check(t, "PUT", "/api/v1/log", `{"level": "warn"}`)
		d.check(t, "PUT", "/api/v1/log", `{"level": "warn"}`, "Sec-Fetch-Site", "cross-site")
		d.check(t, "GET", "/api/v1/profiles/goroutines", "")
		d.check(t, "GET", "/api/v1/profiles/heap", "")
		d.check(t, "GET", "/api/v1/profiles/cpu", "")
		d.check(t, "GET", "/api/v1/profiles/none", "")
		d.check(t, "GET", "/api/v1/profiles/cpu?seconds=1", "")
		d.check(t, "GET", "/api/v1/failures?request=a-failed-one", "")
		d.check(t, "GET", "/api/v1/history?image=Bad", "")
		ask("/api/v1/refresh", `{"image":"app"}`)
		ask("/api/v1/reload", `{}`)
		for _, path := range []string{"why?image=app", "why?image=missing:1", "why?image=Bad", "timings?image=app", "timings", "pushed"} {
			d.check(t, "GET", "/api/v1/"+path, "")
		}
		ask("/api/v1/tag", `{"image":"app@`+img.Top.Digest.String()+`","tag":"old"}`)
		stored := "backup/content?registry=docker.io&digest=" + img.Blobs[0].Digest.String() + "&repository="
		for _, path := range []string{"backup", stored + repo, stored + "none", stored} {
			d.check(t, "GET", "/api/v1/"+path, "")
		}
		ask("/api/v1/restore", `{"decisions":{}}`)
		ask("/api/v1/unpin", `{"images":["app","missing:1"]}`)
		ask("/api/v1/purge", `{"images":["app","missing:1","app:*"],"dry_run":true,"here":true}`)
		ask("/api/v1/recall", `{"images":["app","app@`+img.Top.Digest.String()+`"],"because":"a test"}`)
		ask("/api/v1/expire", `{"dry_run":true}`)
		ask("/api/v1/pulls", `{}`)
		ask("/api/v1/lost", `{"member":"c"}`)
		ask("/api/v1/admit", `{"image":"app","dry_run":true}`)
		ask("/api/v1/scan", `{"image":"app@`+img.Top.Digest.String()+`","state":"scanning"}`)
		d.check(t, "GET", "/api/v1/recalls", "")
		d.check(t, "PUT", "/api/v1/lists/prod", `{"images":["app","missing:1"]}`, "Content-Type", "application/json")
		d.check(t, "PUT", "/api/v1/lists/prod", `{"images":[]}`, "Content-Type", "application/json")
		d.check(t, "PUT", "/api/v1/lists/prod/nodes", `{"nodes":[{"name":"node-1"}]}`, "Content-Type", "application/json")
		d.check(t, "PUT", "/api/v1/lists/prod/nodes", `{"nodes":"node-1"}`, "Content-Type", "application/json")
		d.check(t, "GET", "/api/v1/lists", "")
		ask("/api/v1/recall", `{"images":["app@`+img.Top.Digest.String()+`"],"undo":true}`)
		disk.full.Store(true)
		w.pulls("other", other)
		d.check(t, "GET", "/healthz", "")
		d.check(t, "GET", "/api/v1/status", "")
		for _, path := range []string{"/api/v1/offline", "/api/v1/offline/docker.io"} {
			d.check(t, "PUT", path, `{"offline":true}`, "Content-Type", "application/json")
			d.check(t, "PUT", path, `{"offline":7}`, "Content-Type", "application/json")
			d.check(t, "PUT", path, `{"offline":true}`, "Content-Type", "text/plain")
			d.check(t, "PUT", path, `{"offline":true}`, "Content-Type", "application/json", "Sec-Fetch-Site", "cross-site")
		}
		d.check(t, "PUT", "/api/v1/offline/nowhere.test", `{"offline":true}`, "Content-Type", "application/json")
		w.hook.Draining.Store(true)
		d.check(t, "GET", "/readyz", "")
		delete(d.unseen, "GET /api/v1/ring 200")    // of a cluster: its form is looked at below
		delete(d.unseen, "POST /api/v1/lost 200")   // the same document
		delete(d.unseen, "GET /api/v1/backup 503")  // only with a bucket
		delete(d.unseen, "GET /api/v1/pushed 503")  // only with a bucket
		delete(d.unseen, "POST /api/v1/delete 200") // nothing was pushed here
		delete(d.unseen, "GET /api/v1/clients 200") // only over loopback, or with rules
		if len(d.unseen) > 0 {
			t.Errorf("described, and not seen: %v", d.unseen)
		}
	})
	bubble(t, "with a cluster and problems", func(t *testing.T) {
		d := describedBy(t, inBubble(t, origintest.New()))
		b, err := json.Marshal(fullStatus(t))
		if err != nil {
			t.Fatal(err)
		}
		d.matches(t, "/api/v1/status", b)
		ring, err := json.Marshal(members.Ring{Schema: 1, Self: "a", Ring: 7, Members: fullStatus(t).Cluster.Members, Digest: "sha256:00", Owners: []string{"a"},
			Pushes: fullStatus(t).Cluster.Pushes, Silent: []string{"b"}})
		if err != nil {
			t.Fatal(err)
		}
		var v any
		if err := json.Unmarshal(ring, &v); err != nil {
			t.Fatal(err)
		}
		if err := d.doc.Components.Schemas["Ring"].Value.VisitJSON(v); err != nil {
			t.Error(err)
		}
	})
}

const howToDescribe = "edit proxy/admin/openapi.yaml, or the feature's cmd/tidepool/server/feature/*/openapi*.yaml, and run bash .ci/run generate"

// matches checks a document that has more in it than a running tidepool has at a time.
func (d *described) matches(t *testing.T, path string, doc []byte) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, "http://"+d.AdminAddr.String()+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	route, _, err := d.routes.FindRoute(req)
	if err != nil {
		t.Fatal(err)
	}
	var v any
	if err := json.Unmarshal(doc, &v); err != nil {
		t.Fatal(err)
	}
	schema := route.Operation.Responses.Status(http.StatusOK).Value.Content.Get("application/json").Schema.Value
	if err := schema.VisitJSON(v); err != nil {
		t.Errorf("%s is not as described (if that is intended, %s): %v", path, howToDescribe, err)
	}
	v.(map[string]any)["upstreams"].([]any)[0].(map[string]any)["password"] = "x"
	if schema.VisitJSON(v) == nil {
		t.Error("what nobody described passes")
	}
}

// checkClosed checks that objects allow no additional fields. Otherwise, a field without a description would pass.
func checkClosed(t *testing.T, name string, s *openapi3.Schema) {
	t.Helper()
	if s.Type.Is("object") && s.AdditionalProperties.Schema == nil && (s.AdditionalProperties.Has == nil || *s.AdditionalProperties.Has) {
		t.Errorf("%s has no additionalProperties: false", name)
	}
	for property, of := range s.Properties {
		checkClosed(t, name+"."+property, of.Value)
	}
}
