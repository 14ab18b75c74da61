package command

import (
	"net/http"
	"os"
	"path/filepath"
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

func TestHugeFilesAreRejectedUnread(t *testing.T) {
	testenv.Slow(t)
	s := startRetaining(t, newCalendar(), 1, origintest.New(), "")
	s.push("apps.test/other", "1", tinyImage(1))
	huge, out := fileWith(t, ""), filepath.Join(t.TempDir(), "a.tar")
	s.must(os.Truncate(huge, 257<<20)) // sparse
	export := "export -o " + out + " apps.test/other:1 "
	for _, line := range []string{export + "--have", export + "--sign-key", export + "--verify-key", export + "--docker-config",
		"export -o " + out + " --want", "status --token-file"} {
		var code int
		var output string
		allocated := testenv.Allocated(func() { code, output = s.try(append(strings.Fields(line), huge)...) })
		if code == 0 || !strings.Contains(output, "larger than the limit") || allocated > 16<<20 {
			t.Errorf("%s: exit code %d after allocating %d bytes, want the file rejected: %s", line, code, allocated, output)
		}
	}
	for _, line := range []string{"token list --tokens", "token create ci --tokens", "passwd --delete ann --htpasswd"} {
		if code, _, said := typed(t, append(strings.Fields(line), huge)...); code == 0 || !strings.Contains(said, "larger than the limit of 64 MiB") {
			t.Errorf("%s: exit code %d, want the file rejected: %s", line, code, said)
		}
	}
}
