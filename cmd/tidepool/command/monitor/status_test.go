package monitor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/health"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/setup"
	"github.com/tidepool-oci/tidepool/deploy"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

// bubble runs a test in virtual time.
func bubble(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

var update = flag.Bool("update", false, "write testdata/status.txt")

// everything returns a status in which every field says something.
func everything(t *testing.T) (s health.Status) {
	t.Helper()
	b, err := os.ReadFile("../../server/testdata/status.json")
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestClientsHere checks that a client of this machine is named if it does not read what setup wrote, and only then.
func TestClientsHere(t *testing.T) {
	root := t.TempDir()
	config := filepath.Join(root, "etc/containerd/config.toml")
	to := deploy.Server{Address: "10.0.0.1:5000"}
	if _, err := setup.Write(root, "containerd", to); err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	if err := clientsHere(&text, setup.Installed(root), false); err != nil || !strings.Contains(text.String(), "containerd    10.0.0.1:5000  containerd does not read this: set config_path =") {
		t.Errorf("%v:\n%s", err, &text)
	}
	text.Reset()
	if err := os.WriteFile(config, []byte("version = 2\n[plugins.'io.containerd.grpc.v1.cri'.registry]\nconfig_path = '/etc/containerd/certs.d'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := clientsHere(&text, setup.Installed(root), false); err != nil || text.Len() > 0 {
		t.Errorf("%v:\n%s", err, &text)
	}
}

// TestStatusScreen checks that the text is what people are used to.
func TestStatusScreen(t *testing.T) {
	var text, colours bytes.Buffer
	s := everything(t)
	if err := errors.Join(screen(&text, s, false), screen(&colours, s, true)); err != nil {
		t.Fatal(err)
	}
	const path = "testdata/status.txt"
	if *update {
		if err := os.WriteFile(path, text.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(path); err != nil || !bytes.Equal(text.Bytes(), want) {
		t.Errorf("%s is out of date: run bash .ci/run generate (%v). It should be:\n%s", path, err, &text)
	}
	if err := screen(testenv.FullWriter{}, s, false); !errors.Is(err, testenv.ErrFull) {
		t.Error(err)
	}
	if strings.Contains(text.String(), "\x1b") {
		t.Error("a terminal is driven where there is no colour")
	}
	bare := strings.NewReplacer(string(good), "", string(fair), "", string(bad), "", "\x1b[0m", "").Replace(colours.String())
	if bare != text.String() || !strings.Contains(colours.String(), string(bad)+"down: ") {
		t.Errorf("colours change more than the colour:\n%s", &colours)
	}
}

// TestStatusHangs: who accepts and says nothing, or never comes to an end, is waited for as long as is useful.
func TestStatusHangs(t *testing.T) {
	for name, serve := range map[string]http.HandlerFunc{
		"silence": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"a drip": func(w http.ResponseWriter, r *http.Request) {
			for r.Context().Err() == nil {
				_, _ = io.WriteString(w, " ")
				_ = http.NewResponseController(w).Flush()
				select {
				case <-time.After(time.Second):
				case <-r.Context().Done():
				}
			}
		},
	} {
		bubble(t, name, func(t *testing.T) {
			v, close := viewIn(t, serve)
			defer close()
			began := time.Now()
			if err := v.once(t.Context()); err == nil || !strings.Contains(err.Error(), "within 5s") || time.Since(began) != cli.QueryTimeout {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		})
	}
}

func TestStatusWaitsForAServerThatAsksManyMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v, close := viewIn(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/api/v1/status" {
				time.Sleep(4 * cli.QueryTimeout)
			}
			_, _ = io.WriteString(w, `{"schema":1}`)
		})
		defer close()
		if _, _, err := v.read(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// viewIn is a view, in a bubble, of what serve answers.
func viewIn(t *testing.T, serve http.HandlerFunc) (view, func()) {
	t.Helper()
	l, dial := origintest.Pipe()
	s := &http.Server{Handler: serve}
	var served sync.WaitGroup
	served.Go(func() { _ = s.Serve(l) })
	x := cli.AdminAt("http://admin.test")
	x.HTTP.Transport.(*http.Transport).DialContext = dial
	return view{there: x, out: new(bytes.Buffer), trouble: new(bytes.Buffer), height: func() int { return 12 }}, func() { _ = s.Close(); served.Wait() }
}

// TestStatusWatch: a screen every two seconds, over a restart, until the end.
func TestStatusWatch(t *testing.T) {
	for name, change := range map[string]func(*view){
		"pages": func(*view) {}, "redrawn": func(v *view) { v.redraw = true }, "as JSON": func(v *view) { v.json = true },
	} {
		bubble(t, name, func(t *testing.T) {
			asked, status := 0, everything(t)
			v, close := viewIn(t, func(w http.ResponseWriter, _ *http.Request) {
				if asked++; asked == 3 {
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				_ = json.NewEncoder(w).Encode(status)
			})
			defer close()
			change(&v)
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error, 1)
			go func() { ended <- v.watch(ctx) }()
			time.Sleep(4*watchEvery + time.Second)
			cancel()
			synctest.Wait()
			if err := <-ended; err != nil || asked != 5 {
				t.Errorf("%v after %d", err, asked)
			}
			out, trouble := v.out.(*bytes.Buffer).String(), v.trouble.(*bytes.Buffer).String()
			shown, drawn := strings.Count(out, `1.2.3`), strings.Count(out, "\x1b[H")
			if shown != 4 || v.redraw != (drawn == 5) || v.redraw == strings.Contains(trouble, "503 Service") || v.redraw != strings.Contains(out, "503 Service") {
				t.Errorf("%d shown, %d drawn; %s\n%s", shown, drawn, trouble, out)
			}
			if drawn > 0 && strings.Count(out, "\x1b[K\n") != 4*11+1 {
				t.Errorf("%d lines do not fit on 12", strings.Count(out, "\n"))
			}
			if v.json && strings.Count(out, "\n") != 4 {
				t.Error("not a line each")
			}
		})
	}
	bubble(t, "nobody from the start", func(t *testing.T) {
		v, close := viewIn(t, http.NotFound)
		defer close()
		if err := v.watch(t.Context()); err == nil {
			t.Error("it goes on")
		}
	})
}
