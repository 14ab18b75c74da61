package command

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// TestStatusCommand asks a tidepool that runs, on loopback.
func TestStatusCommand(t *testing.T) {
	w := running(t, origintest.Dead(t), "")
	url := "http://" + w.AdminAddr.String()
	code, out, errs := says(t.Context(), "status")
	if code != 0 || errs != "" {
		t.Fatalf("%d %s", code, errs)
	}
	for _, want := range []string{"tidepool " + cli.Build().Version + ", up ", "\nRESPONSES FROM", "\nSAVED", "\non disk ", "\nnot asked yet: docker.io"} {
		if !strings.Contains(out, want) {
			t.Errorf("it does not say %q:\n%s", want, out)
		}
	}
	code, out, errs = says(t.Context(), "status", "--output", "json", "--server", strings.TrimPrefix(url, "http://")+"/")
	var s health.Status
	if err := json.Unmarshal([]byte(out), &s); code != 0 || err != nil || s.Schema != 1 || len(s.Upstreams) == 0 {
		t.Errorf("%d %s, %v\n%s", code, errs, err, out)
	}
	if code, _, errs := says(t.Context(), "status", "--admin", "127.0.0.1:1"); code != 1 || !strings.Contains(errs, "127.0.0.1:1") {
		t.Errorf("a flag does not win over the variable: %d %s", code, errs)
	}
	if code, _, errs := says(t.Context(), "status", "--server", "http://"+w.Addr.String()); code != 1 || !strings.Contains(errs, "client listener") {
		t.Errorf("asked at the client listener: %d %s", code, errs)
	}
}

// TestStatusOfStrangers: whatever answers, or does not, one sentence says so, soon.
func TestStatusOfStrangers(t *testing.T) {
	endless := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		for {
			if _, err := w.Write(bytes.Repeat([]byte("["), 64<<10)); err != nil {
				return
			}
		}
	}
	write := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		want   string
	}{
		"a web page":     {write(200, "<html>"), "is not a tidepool admin listener, or runs a version without /api/v1/status: the response is not an admin API document"},
		"another JSON":   {write(200, `{"status":"ok"}`), "not an admin API document"},
		"wrong types":    {write(200, `{"schema":1,"hits":"many\u001b[2J"}`), "not an admin API document"},
		"two documents":  {write(200, `{"schema":1}{"schema":1}`), "not an admin API document"},
		"a later schema": {write(200, `{"schema":2}`), "use the same version as the server"},
		"an older one":   {write(404, "404 page not found"), "the response is 404 Not Found"},
		"a refusal":      {write(403, `{"schema":1,"error":"not \u001b[31myou"}`), "/api/v1/status: not \uFFFD[31myou"},
		"endless":        {endless, "the response is larger than 4 MiB"},
		"a redirect":     {http.RedirectHandler("http://127.0.0.1:1/", http.StatusFound).ServeHTTP, "the response is 302 Found"},
	} {
		t.Run(name, func(t *testing.T) {
			s := httptest.NewServer(c.answer)
			defer s.Close()
			code, out, errs := says(t.Context(), "status", "--server", s.URL)
			if code != failed || out != "" || !strings.Contains(errs, c.want) || !strings.HasPrefix(errs, s.URL) || strings.ContainsAny(errs, "\x1b\n") {
				t.Errorf("%d %q %q, want %q", code, out, errs, c.want)
			}
		})
	}
}

func TestStatusOfNobody(t *testing.T) {
	dead := origintest.Dead(t)
	if code, _, errs := says(t.Context(), "status", "--server", dead); code != failed ||
		!strings.HasPrefix(errs, "cannot reach tidepool at "+dead+": ") || !strings.Contains(errs, "refused; check that it is running") {
		t.Errorf("%d %s", code, errs)
	}
	for _, bad := range []string{"ftp://127.0.0.1", "http://", "http://[", "http://127.0.0.1:5001?x", "http://a:secret@127.0.0.1:5001"} {
		code, _, errs := says(t.Context(), "status", "--server", bad)
		if code != misused || strings.Contains(errs, "secret") || !strings.Contains(errs, "expected a URL such as") {
			t.Errorf("%s: %d %s", bad, code, errs)
		}
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			_, _ = io.WriteString(c, "SSH-2.0-\x1b[2J\r\n")
			_ = c.Close()
		}
	}()
	if code, _, errs := says(t.Context(), "status", "--server", l.Addr().String()); code != failed ||
		!strings.HasPrefix(errs, "cannot reach tidepool") || strings.Contains(errs, "\x1b") {
		t.Errorf("%d %q", code, errs)
	}
}
