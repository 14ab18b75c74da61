package command

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMistypedFlags(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"serve --lisen :5000", "did you mean --listen?"},
		{"serve --log_level debug", "did you mean --log-level?"},
		{"serve --fetches 3", "did you mean the key upstreams.NAME.fetches of the configuration file?"},
		{"warm alpine --platfrom linux/amd64", "did you mean --platform?"},
		{"warm alpine --platforms linux/amd64", "did you mean --platform?"},
		{"setup docker --addr :5000", "did you mean --address?"},
	} {
		code, _, said := typed(t, strings.Fields(c.line)...)
		if code != misused || !strings.Contains(said, "unknown ") || !strings.Contains(said, c.want) {
			t.Errorf("%s: %d %s", c.line, code, said)
		}
	}
	for _, line := range []string{"serve --bogus", "serve --health", "history a --limit 3"} {
		if _, _, said := typed(t, strings.Fields(line)...); strings.Contains(said, "did you mean") {
			t.Error(said)
		}
	}
}

func TestMistypedCommands(t *testing.T) {
	for line, want := range map[string]string{
		"sevre": "did you mean tidepool serve?", "start": "did you mean tidepool serve?", "rm alpine": "tidepool purge or tidepool delete?",
		"config chekc": "did you mean tidepool config check?", "config validate": "did you mean tidepool config check?",
	} {
		if _, _, said := typed(t, strings.Fields(line)...); !strings.Contains(said, want) {
			t.Errorf("%s: %s", line, said)
		}
	}
}

func TestVersionFlag(t *testing.T) {
	_, want, _ := typed(t, "version")
	if code, out, said := typed(t, "--version"); code != 0 || out != want {
		t.Errorf("%d %q %s, want %q", code, out, said, want)
	}
}

// The pages are the same whoever makes them.
func TestManualWithoutHome(t *testing.T) {
	t.Setenv("HOME", "/home/builder")
	t.Setenv("XDG_CACHE_HOME", "")
	dir := t.TempDir()
	if code, _, said := typed(t, "man", "--dir", dir); code != 0 {
		t.Fatal(said)
	}
	pages, err := filepath.Glob(filepath.Join(dir, "*.8"))
	if err != nil || len(pages) < 10 {
		t.Fatalf("%d pages, %v", len(pages), err)
	}
	for _, page := range pages {
		if text, err := os.ReadFile(page); err != nil || strings.Contains(string(text), "builder") {
			t.Errorf("%s has the home directory of who made it (%v)", page, err)
		}
	}
}

// Scripts learn by the exit code that nothing is known of an image.
func TestHistoryExitCode(t *testing.T) {
	for doc, want := range map[string]int{
		`{"schema":1,"asked":"docker.io/library/a:1","places":[{"image":"docker.io/library/a:1","was":[]}]}`:                                                     failed,
		`{"schema":1,"asked":"docker.io/library/a:1","places":[{"image":"docker.io/library/a:1","was":[{"digest":"sha256:0","since":"2026-01-02T03:04:05Z"}]}]}`: 0,
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(doc)) }))
		for _, form := range []string{"json", "text"} {
			code, out, said := typed(t, "history", "a:1", "--server", s.URL, "--output", form)
			if code != want || form == "json" && strings.TrimSpace(out) != doc {
				t.Errorf("%s: %d, want %d: %s%s", form, code, want, out, said)
			}
		}
		s.Close()
	}
}

func TestRingRejectsAnInvalidDigest(t *testing.T) {
	code, _, errs := says(t.Context(), "ring", "sha256:nope", "--server", "http://127.0.0.1:1")
	if code != misused || !strings.Contains(errs, `"sha256:nope" is not a digest`) {
		t.Errorf("%d %s", code, errs)
	}
}

func TestOfflineRejectsAnotherWord(t *testing.T) {
	var said strings.Builder
	if code := execute(t.Context(), []string{"offline", "maybe"}, &said); code != misused || !strings.Contains(said.String(), "on or off") {
		t.Errorf("got exit code %d and %q, want 2 and a request for on or off", code, &said)
	}
}
