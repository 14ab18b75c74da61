package scenario

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// audits has a plan write an audit log, and returns its path.
func audits(t *testing.T, p *plan) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "audit.jsonl")
	auditsTo(p, path)
	return path
}

func auditsTo(p *plan, where string) {
	key := fmt.Sprintf("access: {audit: %q, ", where)
	if strings.Contains(p.file, "\naccess: {") {
		p.file = strings.Replace(p.file, "access: {tls", key+"tls", 1)
	} else {
		p.file += "\n" + key + "}\n"
	}
}

// events reads an audit log: each line must be a JSON document.
func events(t *testing.T, path string) (all []map[string]any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var e map[string]any
		if err := json.Unmarshal([]byte(line), &e); err != nil || !strings.HasSuffix(line, "\n") {
			t.Errorf("%q: %v", line, err)
		}
		all = append(all, e)
	}
	return all
}

// words says the fields of an event, "-" for those that it has not.
func words(e map[string]any, keys ...string) string {
	var all []string
	for _, key := range keys {
		v := "-"
		if e[key] != nil {
			v = fmt.Sprint(e[key])
		}
		all = append(all, v)
	}
	return strings.Join(all, " ")
}

// Each client is named by what it proved, with the result; and no password or token is in the log.
func TestAuditNamesClients(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		d := newClientAuth(t)
		var path string
		h := callers(t, false, d.open, func(p *plan) { path = audits(t, p) })
		private, public := "/v2/corp.test/"+secretRepo+"/manifests/latest", "/v2/corp.test/"+publicRepo+"/manifests/latest"
		blob := "/v2/corp.test/" + secretRepo + "/blobs/" + h.img.Blobs[0].Digest.String()
		bearer := func(account string) []string { return []string{"Authorization", "Bearer " + d.token(account)} }
		basic := func(user, password string) []string {
			r := &http.Request{Header: http.Header{}}
			r.SetBasicAuth(user, password)
			return []string{"Authorization", r.Header.Get("Authorization")}
		}
		forged := bearer("prod:puller")
		forged[1] = forged[1][:len(forged[1])-8] + "AAAAAAAA"
		secrets := []string{"pass of", "guess", "ghp_secret", "Bearer", "eyJ"}
		want := map[string]string{} // by request ID: a refusal is logged when the client has read it
		for i, c := range []struct {
			name, node, method, path string
			headers                  []string
			want                     string // "": no line
		}{
			{"login", "", "GET", private, as("alice"), "pull ok 200 login alice " + secretRepo + " latest"},
			{"login that may not", "", "GET", private, as("bob"), "pull refused 403 login bob " + secretRepo + " latest"},
			{"wrong password", "", "GET", private, basic("alice", "guess"), "pull refused 403 login alice " + secretRepo + " latest"},
			{"token as username", "", "GET", private, basic("ghp_secret", ""), "pull refused 403 login (not logged) " + secretRepo + " latest"},
			{"nobody", "", "GET", private, nil, "pull refused 401 none - " + secretRepo + " latest"},
			{"nobody, public", "", "GET", public, nil, "pull ok 200 none - " + publicRepo + " latest"},
			{"certificate", "node-a1.corp", "GET", private, nil, "pull ok 200 certificate node-a1.corp " + secretRepo + " latest"},
			{"certificate that may not", "node-b.corp", "GET", private, nil, "pull refused 403 certificate node-b.corp " + secretRepo + " latest"},
			{"certificate without a rule", "node-c.corp", "GET", private, nil, "pull refused 401 certificate node-c.corp " + secretRepo + " latest"},
			{"service account", "", "GET", private, bearer("prod:puller"), "pull ok 200 service_account prod:puller@prod " + secretRepo + " latest"},
			{"account without a rule", "", "GET", private, bearer("dev:puller"), "pull refused 401 service_account dev:puller@prod " + secretRepo + " latest"},
			{"forged token", "", "GET", private, forged, "pull refused 401 none - " + secretRepo + " latest"},
			{"tag's digest", "", "HEAD", private, as("alice"), "resolve ok 200 login alice " + secretRepo + " latest"},
			{"blob", "", "GET", blob, as("alice"), ""},
			{"blob refused", "", "GET", blob, as("bob"), "pull refused 403 login bob " + secretRepo + " -"},
			{"no such tag", "", "GET", private + "x", as("alice"), "pull missing 404 login alice " + secretRepo + " latestx"},
			{"docker login", "", "GET", "/v2/", append(as("alice"), "Host", "corp.mirror"), ""},
			{"docker login, wrong", "", "GET", "/v2/", append(basic("carol", "guess"), "Host", "corp.mirror"), "login refused 401 login carol - -"},
			{"is there a login?", "", "GET", "/v2/", []string{"Host", "corp.mirror"}, ""},
			{"push", "", "POST", "/v2/x/blobs/uploads/", nil, "push refused 405 none - library/x -"},
		} {
			ask := h.get
			if c.node != "" {
				ask = d.node(h, c.node)
			} else if c.method != "GET" {
				ask = func(path string, headers ...string) answered { return h.do(c.method, path, headers...) }
			}
			id := fmt.Sprint("request-", i)
			ask(c.path, append(c.headers, "X-Request-Id", id)...)
			if c.want != "" {
				want[id] = c.name + ": " + c.want
			}
		}
		h.close()
		got := events(t, path)
		for _, e := range got {
			id := fmt.Sprint(e["request_id"])
			name, w, _ := strings.Cut(want[id], ": ")
			if g := words(e, "action", "result", "status", "identified_by", "user", "repository", "tag"); g != w {
				t.Errorf("%s: %s, want %s (%v)", name, g, w, e)
			}
			if (e["reason"] == nil) != (e["result"] == "ok") || e["client"] == nil || e["time"] == nil {
				t.Errorf("%s: %v", name, e)
			}
			delete(want, id)
		}
		if len(want) > 0 {
			t.Errorf("no lines for %v", want)
		}
		text, _ := os.ReadFile(path)
		for _, secret := range secrets {
			if bytes.Contains(text, []byte(secret)) {
				t.Errorf("%q is in the log", secret)
			}
		}
	})
}

// An order to the admin listener has a line for each image, also when it was refused.
func TestAuditOrders(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		var p plan
		path := audits(t, &p)
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, p)
		var want []string
		for _, c := range []struct{ method, path, body, contentType, want string }{
			{"POST", "warm", `{"images":["app"]}`, "", "warm app ok 200 -"},
			{"POST", "warm", `{"images":["app","app:latest"],"pin":true}`, "", "pin app ok 200 -\npin app:latest ok 200 -"},
			{"POST", "unpin", `{"images":["app"]}`, "", "unpin app ok 200 -"},
			{"POST", "purge", `{"images":["app"],"dry_run":true}`, "", "purge app ok 200 -"},
			{"POST", "purge", `{"images":["a\nb"]}`, "", "purge a\uFFFDb ok 200 -"},
			{"POST", "purge", `{"images":7}`, "", "purge - refused 400 -"},
			{"POST", "purge", `{"images":["app"]}`, "text/plain", "purge - refused 415 -"},
			{"PUT", "offline", `{"offline":true}`, "", "offline - ok 200 -"},
			{"PUT", "offline/docker.io", `{"offline":false}`, "", "online - ok 200 docker.io"},
			{"GET", "offline", "", "", ""},
		} {
			w.orders(c.method, c.path, c.body, cmp.Or(c.contentType, "application/json"))
			if c.want != "" {
				want = append(want, strings.Split(c.want, "\n")...)
			}
		}
		w.close()
		var got []string
		for _, e := range events(t, path) {
			got = append(got, words(e, "order", "image", "result", "status", "registry"))
			if words(e, "action", "identified_by", "user_agent") != "admin none test" || (e["reason"] == nil) != (e["result"] == "ok") {
				t.Errorf("%v", e)
			}
		}
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

// orders gives an order to the admin listener and reads the answer.
func (w *pool) orders(method, path, body, contentType string) {
	w.t.Helper()
	req, err := http.NewRequestWithContext(w.t.Context(), method, "http://"+w.AdminAddr.String()+"/api/v1/"+path, strings.NewReader(body))
	if err != nil {
		w.t.Fatal(err)
	}
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("User-Agent", "test")
	res, err := w.client.Do(req)
	if err != nil {
		w.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, res.Body)
	_ = res.Body.Close()
}

// No text of a client breaks a line, or is as long as the client likes.
func TestAuditTakesOddTexts(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		var p plan
		path := audits(t, &p)
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, p)
		texts := []string{`a"b\c`, "{}", "tab\there", "\u2028\u0085\u009b31m", "\xff\xfe", strings.Repeat("é", 5000), "${HOME} %s"}
		for _, text := range texts {
			w.get(manifestPath("latest"), "User-Agent", text).is(t, http.StatusOK)
		}
		for _, name := range []string{"/v2/%0a%22%7b/manifests/x", "/v2/a%e2%80%a8b/manifests/x", "/v2/app/manifests/%1b%5b2J", "/%ff"} {
			w.get(name)
		}
		w.close()
		all := events(t, path)
		if len(all) != len(texts)+4 {
			t.Errorf("%d lines", len(all))
		}
		if all[0]["user_agent"] != texts[0] {
			t.Errorf("%q became %q", texts[0], all[0]["user_agent"])
		}
		text, _ := os.ReadFile(path)
		if len(text) > 20_000 || bytes.ContainsAny(text, "\u2028\u0085\u009b\x1b\t\r") {
			t.Errorf("%d bytes: %.2000q", len(text), text)
		}
	})
}

// A file that logrotate renames or truncates is followed, without a signal, and no line is lost. It is for its owner only.
func TestAuditRotation(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		var p plan
		path := audits(t, &p)
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, p)
		pulls := func(n int) {
			for range n {
				w.get(manifestPath("latest")).is(t, http.StatusOK)
			}
			synctest.Sleep(time.Second)
		}
		has := func(path string, n int) {
			t.Helper()
			if got := len(events(t, path)); got != n {
				t.Errorf("%s has %d lines, want %d", path, got, n)
			}
			if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
				t.Errorf("%v, %v", info.Mode(), err)
			}
		}
		pulls(2)
		check(t, os.Rename(path, path+".1"))
		pulls(3)
		has(path+".1", 2)
		has(path, 3)
		check(t, os.Rename(path, path+".2")) // create: logrotate makes the new one
		check(t, os.WriteFile(path, nil, 0o600))
		pulls(1)
		has(path+".2", 3)
		has(path, 1)
		check(t, os.Truncate(path, 0)) // copytruncate
		pulls(4)
		has(path, 4)
		w.close()
		w.open() // it is appended to
		pulls(1)
		has(path, 5)
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A full disk costs events and no pull. The log says how many are missing once there is room, and the program's log says
// why at once.
func TestAuditOnFullDisk(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("there is no /dev/full")
	}
	bubble(t, "all", func(t *testing.T) {
		core, logs := observer.New(zapcore.WarnLevel)
		p := plan{log: zap.New(core)}
		path := audits(t, &p)
		check(t, os.Symlink("/dev/full", path))
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, p)
		pull := func() {
			w.get(manifestPath("latest")).is(t, http.StatusOK)
			synctest.Sleep(time.Second)
		}
		for range 5 {
			pull()
		}
		if n := logs.FilterMessageSnippet("audit events are being lost").Len(); n != 1 {
			t.Errorf("%d warnings", n)
		}
		if a := w.admin("/metrics"); !strings.Contains(string(a.body), "\ntidepool_log_dropped_total 5\n") {
			t.Error("the metrics do not count the lost events")
		}
		check(t, os.Remove(path))
		pull()
		w.close()
		all := events(t, path)
		if len(all) != 2 || words(all[0], "action", "result") != "pull ok" || words(all[1], "action", "events") != "lost 5" {
			t.Errorf("%v", all)
		}
	})
}

// A log that takes nothing, as on a stuck disk, holds up neither pulls nor the end.
func TestAuditIsStuck(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := origintest.New()
	o.PutImage(repo, "latest", origintest.Spec{})
	p := plan{registries: map[string]string{"docker.io": origintest.Serve(t, o).URL}}
	path := audits(t, &p)
	check(t, syscall.Mkfifo(path, 0o600))
	unread, err := os.OpenFile(path, os.O_RDWR, 0)
	check(t, err)
	defer unread.Close()
	w := fill(t, p)
	slow := 0
	for range 1000 { // many more than a pipe takes
		a := w.get(manifestPath("latest"))
		if a.took > 2*time.Second {
			slow++
		}
		if a.status != http.StatusOK || slow > 10 { // a busy machine holds up some, a log all
			t.Fatalf("%v after %v", a, a.took)
		}
	}
	began := time.Now()
	w.close()
	if time.Since(began) > time.Minute {
		t.Errorf("the end took %v", time.Since(began))
	}
}

// In the program's log, an event has the same fields.
func TestAuditInLog(t *testing.T) {
	bubble(t, "all", func(t *testing.T) {
		core, logs := observer.New(zapcore.InfoLevel)
		p := plan{log: zap.New(core)}
		auditsTo(&p, "log")
		o := origintest.New()
		o.PutImage(repo, "latest", origintest.Spec{})
		w := inBubble(t, o, p)
		w.get(manifestPath("latest")).is(t, http.StatusOK)
		w.close()
		all := logs.FilterLoggerName("audit").All()
		if len(all) != 1 || words(all[0].ContextMap(), "action", "result", "repository", "tag") != "pull ok "+repo+" latest" {
			t.Errorf("%v", all)
		}
	})
}
