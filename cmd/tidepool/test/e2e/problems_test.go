package e2e

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// viewOnTerminal runs status or doctor on a pseudo-terminal, and returns its exit code and its output as one line.
func viewOnTerminal(t *testing.T, binary, command, adminURL string) (code int, text string) {
	t.Helper()
	needs(t, "script")
	cmd := exec.Command("script", "-qec", `stty cols 200; "$BINARY" `+command+" --server "+adminURL, os.DevNull)
	cmd.Env = append(programtest.Environment(t.TempDir()), "BINARY="+binary, "NO_COLOR=1")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), strings.Join(strings.Fields(string(out)), " ")
}

// viewsAgree puts each kind of problem into the status of a healthy server, so that a view which decided for itself would disagree.
func viewsAgree(t *testing.T, ctx context.Context) {
	var examples map[string]health.Facts
	must(t, json.Unmarshal([]byte(read(t, "../../server/health/testdata/kinds.json")), &examples))
	binary, err := program()
	must(t, err)
	pool := serve(t, "--upstream", "docker.io="+origintest.Serve(t, origintest.New()).URL)
	var healthy health.Status
	_, out := pool.tells(t, "status", "--json")
	must(t, json.Unmarshal([]byte(out), &healthy))
	if healthy.Problems == nil || len(healthy.Problems) > 0 {
		t.Fatalf("want an empty list of problems in %s", out)
	}
	var current atomic.Pointer[health.Status]
	routes := http.NewServeMux()
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: pool.admin}))
	routes.HandleFunc("/api/v1/status", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(current.Load()) })
	admin := httptest.NewServer(routes)
	defer admin.Close()

	verdicts := map[string]struct{ status, page string }{
		health.Critical: {"Health failing", "1 problem"}, health.Warning: {"Health degraded", "1 warning"}, health.Info: {"Health ok", "Healthy"},
	}
	tried := map[string]bool{}
	for _, k := range health.Definitions {
		t.Run(string(k.Kind), func(t *testing.T) {
			s := healthy
			if s.Problems = health.Problems(examples[string(k.Kind)]); len(s.Problems) != 1 {
				t.Fatalf("want one problem for the example, got %+v", s.Problems)
			}
			current.Store(&s)
			p := s.Problems[0]

			code, text := viewOnTerminal(t, binary, "status", admin.URL)
			wantView(t, "status", code, 0, text, verdicts[k.Level].status, k.Level+" "+p.Title, p.Remedy, p.Command)
			code, text = viewOnTerminal(t, binary, "doctor", admin.URL)
			wantView(t, "doctor", code, map[bool]int{true: 1}[k.FailsDoctor], text, "["+k.Level+"] "+p.Title, p.Remedy)
			b := tab{t, ctx}
			b.open(admin.URL + "/?" + string(k.Kind))
			b.sees("#problems ."+k.Level+":only-child", p.Title, p.Remedy[1:], p.Command) // the page capitalizes the remedy
			b.sees("header", verdicts[k.Level].page)
			if p.Command != "" && !tried[p.Command] { // --help has it parsed, but not run
				run(t, []string{"BINARY=" + binary}, "sh", "-c", `tidepool() { "$BINARY" "$@" --help; }; `+b.copies("the command"))
			}
			place := b.eval(`document.querySelector(".problem-head a")?.hash ?? ""`)
			if place != "" && (len(p.Subjects) != 1 || !strings.HasPrefix(place, "#/image/")) {
				t.Errorf("it links to %q, but may link only to its one image", place)
			}
			if len(p.Details) == 0 && len(p.Subjects) == 0 && p.Level != health.Info {
				t.Errorf("%+v has no evidence", p)
			}
			b.until(fmt.Sprintf(`document.querySelectorAll("#problems li > p").length === %d`, len(p.Details)))
			if place != "" && !tried[place] {
				b.goTo(place)
				b.lacks("Page not found")
			}
			tried[p.Command], tried[place] = true, true
		})
	}
}

func wantView(t *testing.T, view string, code, wantCode int, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if code != wantCode || !strings.Contains(strings.ToLower(text), strings.ToLower(want)) {
			t.Errorf("%s: want the exit code %d and %q, got %d and: %s", view, wantCode, want, code, text)
		}
	}
}

// expiredTLS returns the flags for a certificate that expired an hour ago.
func expiredTLS(t *testing.T) []string {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"tidepool.test"}, IPAddresses: []net.IP{{127, 0, 0, 1}}, NotAfter: time.Now().Add(-time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)
	write := func(kind string, der []byte) string {
		return mustWrite(t, filepath.Join(t.TempDir(), "tls.pem"), string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return []string{"--tls-cert", write("CERTIFICATE", cert), "--tls-key", write("PRIVATE KEY", key)}
}

func certificateExpired(t *testing.T, _ *origintest.Origin, at *origintest.Server) *tidepool {
	return serve(t, append(expiredTLS(t), "--upstream", "docker.io="+at.URL)...)
}

// TestUpgradeKeepsStatusAndDoctor runs the commands of the last release and of this version against the servers of both.
func TestUpgradeKeepsStatusAndDoctor(t *testing.T) {
	earlier := lastRelease(t)
	current, err := program()
	must(t, err)
	for _, c := range []struct {
		name          string
		flags         []string
		breaks        func(*origintest.Origin)
		doctorCode    int
		health, title string
	}{
		{name: "healthy", health: "ok", title: "ok"},
		{name: "offline", flags: []string{"--offline"}, health: "ok, in offline mode", title: "Offline mode is on"},
		{name: "down", breaks: func(o *origintest.Origin) { o.When().Status(http.StatusServiceUnavailable) },
			health: "failing: upstream docker.io", title: "docker.io is down"},
		{name: "denied", breaks: func(o *origintest.Origin) { o.RateLimit(1, time.Hour, "192.0.2.7") }, doctorCode: 1,
			health: "failing: rate limit of docker.io", title: "Pulls from docker.io are being denied"},
		{name: "expired", flags: expiredTLS(t), doctorCode: 1,
			health: "failing: certificate", title: "The TLS certificate has expired"},
	} {
		for version, server := range map[string]string{"earlier": earlier, "current": current} {
			t.Run(fmt.Sprintf("%s, %s server", c.name, version), func(t *testing.T) {
				t.Parallel()
				registry := origintest.New()
				registry.PutImage("library/app", "1", origintest.Spec{})
				pool := prepare(t, append([]string{"--upstream", "docker.io=" + origintest.Serve(t, registry).URL}, c.flags...)...)
				pool.binary = server
				pool.restart()
				if c.breaks != nil {
					c.breaks(registry)
					pool.says(t, "status", func(out string) bool {
						pool.pullsApp()
						return strings.Contains(out, c.title)
					})
				}
				check := func(binary, command string, wantCode int, wants ...string) {
					code, text := viewOnTerminal(t, binary, command, "http://"+pool.admin)
					wantView(t, binary+" "+command, code, wantCode, text, wants...)
				}
				for _, binary := range []string{earlier, current} {
					check(binary, "status", 0, "Health "+c.health, c.title)
					check(binary, "doctor", c.doctorCode, c.title)
				}
			})
		}
	}
}
