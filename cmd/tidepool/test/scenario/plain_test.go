package scenario

import (
	"encoding/json"
	"io"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

// varying is what differs between two answers to the same request.
var varying = regexp.MustCompile(`(Age|Date|X-Request-Id): [^\r]*|\b[A-Z2-7]{26}\b`)

// TestPlainRequestsAreServedAsOthers sends the same requests to a listener for plain requests and to net/http alone. The
// answers, the log and the audit log must be the same, whoever asks.
func TestPlainRequestsAreServedAsOthers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	bubble(t, "all", func(t *testing.T) {
		core, logs := observer.New(zapcore.InfoLevel)
		var audit string
		w := newRuled(t, func(p *plan) {
			p.log = zap.New(core)
			audit = t.TempDir() + "/audit.jsonl"
			p.file = strings.Replace(p.file, "access:\n", "access:\n  audit: "+audit+"\n", 1)
		})
		who := w.clients(t)
		who = append(who[:2:2], who[3:]...) // after a wrong password, clients may have to wait
		l, err := w.plan.net.Listen("127.0.0.1:6000")
		if err != nil {
			t.Fatal(err)
		}
		go func() { _ = w.hook.Clients.Serve(l) }()

		seen := 0 // bytes of the audit log
		// ask sends raw and returns the answer, and what was written about it.
		ask := func(addr, raw string) string {
			c, err := w.plan.net.DialContext(t.Context(), "tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := io.WriteString(c, raw+"GET /v2/ HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"); err != nil {
				t.Fatal(err)
			}
			answer, err := io.ReadAll(c)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond) // the logs are written a little later
			said := varying.ReplaceAllString(string(answer), "$1")
			for _, line := range logs.TakeAll() {
				said += "\n" + line.Message + " " + without(line.ContextMap(), "duration_s", "ttfb_s", "request_id")
			}
			text, err := os.ReadFile(audit)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(text[seen:])) {
				var event map[string]any
				if err := json.Unmarshal([]byte(line), &event); err != nil {
					t.Fatal(err)
				}
				said += "\naudit " + without(event, "time", "request_id")
			}
			seen = len(text)
			return said
		}

		requests := ruledRequests(w, who, 300)
		for _, raw := range requests { // afterwards, everything is in memory
			ask("127.0.0.1:5000", raw)
		}
		statuses := map[string]int{}
		for _, raw := range requests {
			got, want := ask("127.0.0.1:5000", raw), ask("127.0.0.1:6000", raw)
			if got != want {
				t.Errorf("%q:\ngot  %q\nwant %q", raw, got, want)
			}
			statuses[want[:min(len(want), len("HTTP/1.1 200"))]]++
		}
		for _, status := range []string{"200", "206", "304", "401", "403", "404", "416"} {
			if statuses["HTTP/1.1 "+status] == 0 {
				t.Errorf("no request was answered by %s: %v", status, statuses)
			}
		}
	})
}

// without returns a record's fields as text, except those that always differ.
func without(record map[string]any, keys ...string) string {
	for _, key := range keys {
		delete(record, key)
	}
	text, err := json.Marshal(record)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// ruledRequests returns n random requests, all but a few of them plain.
func ruledRequests(w *ruled, clients [][]string, n int) (all []string) {
	random := rand.New(rand.NewPCG(22, 2))
	one := func(of ...string) string { return of[random.IntN(len(of))] }
	top, layer := w.img.Top.Digest.String(), w.img.Blobs[0].Digest.String()
	for range n {
		repo := one("app", "library/app", "library/app", "team/app", "corp.test/app", "corp.test/tools/app", "old.test/team/app", "all/library/app", "none")
		path := one("/v2/", "/v2/"+repo+"/tags/list", "/v2/"+repo+"/manifests/latest", "/v2/"+repo+"/manifests/latest?ns=docker.io",
			"/v2/"+repo+"/manifests/"+top, "/v2/"+repo+"/blobs/"+layer, "/v2/"+repo+"/blobs/"+layer, "/v2/"+repo+"/referrers/"+top,
			"/v2/"+repo+"/manifests/none", "/v2/"+repo+"/blobs/sha256:0", "/nowhere", "/v2/%61/manifests/latest")
		raw := one("GET ", "GET ", "GET ", "HEAD ", "POST ") + path + " HTTP/1.1\r\nHost: " + one("x", "x", "docker.io") + "\r\n"
		if client := clients[random.IntN(len(clients))]; len(client) > 0 {
			raw += client[0] + ": " + client[1] + "\r\n"
		}
		raw += one("", "", "Range: bytes=0-9\r\n", "Range: bytes=5-9,20-29\r\n", "Range: bytes=5000-\r\n", "If-None-Match: \""+top+"\"\r\n",
			"If-None-Match: *\r\n", "Range: bytes=1-2\r\nIf-Range: \"a\"\r\n")
		raw += one("", "User-Agent: containerd/2.1.4\r\n", "user-agent: docker/29.1 ollama/1\r\n", "X-Request-Id: my-own\r\n", "Via: 1.1 a\r\n", "X-Other: 1\r\n")
		all = append(all, raw+"\r\n")
	}
	return all
}
