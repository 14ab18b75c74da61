package command

import (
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
