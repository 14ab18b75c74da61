package command

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/test/deployed"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

const repo = "library/app"

// noHub in place of a registry leaves docker.io to the file.
const noHub = "none"

// running starts a tidepool on loopback for the commands to talk to. hub is docker.io, file the rest of the configuration.
func running(t *testing.T, registry, file string) *server.Server {
	t.Helper()
	return runningAt(t, "127.0.0.1:0", registry, file)
}

func runningAt(t *testing.T, listen, registry, file string) *server.Server {
	t.Helper()
	return runningWithClock(t, listen, registry, file, nil)
}

// runningWithClock takes the server's wall clock; nil: the real one.
func runningWithClock(t *testing.T, listen, registry, file string, now func() time.Time) *server.Server {
	t.Helper()
	flags := map[string][]string{"listen": {listen}, "admin": {"127.0.0.1:0"}, "data": {t.TempDir()}, "disk": {"2GiB"}}
	if registry != noHub {
		flags["upstream"] = []string{"docker.io=" + registry}
	}
	loaded, err := config.Load(config.Inputs{File: "-", Stdin: strings.NewReader(file), Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	s, err := server.Start(t.Context(), loaded.Config, zap.NewNop(), server.Environment{Build: cli.Build(), Timing: deployed.Patient, Now: now})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	t.Setenv("TIDEPOOL_SERVER", "http://"+s.AdminAddr.String())
	return s
}

// eventually waits on the real clock for something that a server does in the background.
func eventually(t *testing.T, what string, done func() bool) {
	t.Helper()
	deadline := time.After(2 * time.Minute)
	for tick := time.Tick(50 * time.Millisecond); !done(); {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("still waiting for %s", what)
		}
	}
}

// awaitAudit waits until the audit log has an event with this action. Events are written after the response has been sent.
func awaitAudit(t *testing.T, file, action string) {
	t.Helper()
	eventually(t, "the action "+action+" in the audit log", func() bool {
		text, _ := os.ReadFile(file) // it may not exist yet
		return strings.Contains(string(text), `"action":"`+action+`"`)
	})
}

// pull pulls an image by its tag, as a client does.
func pull(t *testing.T, s *server.Server, tag string, img *origintest.Image) {
	t.Helper()
	get := func(what string, want *origintest.Content) {
		t.Helper()
		resp, err := http.Get("http://" + s.Addr.String() + "/v2/" + repo + what)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if got, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK || !bytes.Equal(got, want.Bytes()) {
			t.Errorf("%s: %s, %v; %.300s", what, resp.Status, err, got)
		}
	}
	get("/manifests/"+tag, img.Top.Content)
	for _, b := range img.Blobs {
		get("/blobs/"+b.Digest.String(), b.Content)
	}
}

// says runs a command line and returns what it printed, and its exit code.
func says(ctx context.Context, line ...string) (code int, out, errs string) {
	var stdout, stderr bytes.Buffer
	root := rootCmd()
	root.SetArgs(line)
	root.SetOut(&stdout)
	root.SetErr(&stderr)
	if err := root.ExecuteContext(ctx); err != nil {
		return codeOf(err), stdout.String(), err.Error()
	}
	return 0, stdout.String(), ""
}

// ask runs a command that prints a document of the admin API, and decodes it.
func ask[D any](t *testing.T, line ...string) (doc D) {
	t.Helper()
	code, out, errs := says(t.Context(), append(line, "--output", "json")...)
	if err := json.Unmarshal([]byte(out), &doc); code != 0 || err != nil {
		t.Fatalf("%v: %d %s, %v", line, code, errs, err)
	}
	return doc
}
