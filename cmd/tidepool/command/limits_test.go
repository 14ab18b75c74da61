package command

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature"
	"github.com/tidepool-oci/tidepool/proxy/origintest"
)

func TestReasonsHaveALimit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app = "apps.test/other"
	s := startRetaining(t, newCalendar(), 1, origintest.New(), "")
	s.push(app, "1", tinyImage(1))
	image, longest := app+"@"+tinyImage(1).Top.Digest.String(), strings.Repeat("x", feature.MaxText)
	for _, line := range [][]string{{"recall", "-y"}, {"admit"}} {
		if code, output := s.try(append(line, "--because", longest+"x", image)...); code == 0 || !strings.Contains(output, "longer than 1024 bytes") {
			t.Errorf("%s: exit code %d, want the reason rejected: %s", line[0], code, output)
		}
	}
	s.wantImage(app, "1", tinyImage(1))
	s.run("recall", "-y", "--because", longest, image)
}

func TestOutputEscapesControlCharacters(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const app, typed, escaped = "apps.test/other", "a\u009b\u202e", `a\u009b\u202e`
	s := startRetaining(t, newCalendar(), 1, origintest.New(), "")
	s.push(app, "1", tinyImage(1))
	body := strings.Replace(string(tinyImage(1).Top.Content.Bytes()), "image.layer", typed, 1)
	if status, answer := s.request(http.MethodPut, s.url(app, "manifests/odd"), []byte(body)); status != http.StatusCreated {
		t.Fatalf("the push gets %d: %s", status, answer)
	}
	shown := s.run("show", "--json", app+":odd")
	s.run("recall", "-y", "--because", "a\u202e", app+"@"+tinyImage(1).Top.Digest.String())
	var checked strings.Builder
	execute(t.Context(), []string{"config", "check", fileWith(t, `upstreams: {"\e[2J": {"\e[2J": 1}}`)}, &checked)
	for want, got := range map[string]string{escaped: shown, `a\u202e`: s.run("recall", "--json"), `\u001b[2J`: checked.String()} {
		if !strings.Contains(got, want) || strings.ContainsAny(got, "\x1b\u009b\u202e") {
			t.Errorf("got %q, want %s", got, want)
		}
	}
}
