package run

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cache/test/testenv"
)

func TestDemoComparesPullsWithoutAndWithTheCache(t *testing.T) {
	testenv.Slow(t)
	const size = 64 << 10
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	var screen, encoded strings.Builder
	result, err := demo(t.Context(), &screen, size)
	if err != nil {
		t.Fatalf("got %v, want success although a control fails", err)
	}
	var doc struct{ Acts, Controls []demoRow }
	err = errors.Join(result.print(&screen, false), result.print(&encoded, true), json.Unmarshal([]byte(encoded.String()), &doc))
	if err != nil || len(doc.Acts) != 4 || len(doc.Controls) != 4 {
		t.Fatalf("got %s (%v), want four acts and four controls", &encoded, err)
	}
	image := doc.Acts[0].Served
	check := func(row demoRow, act string, downloads, failures int) {
		t.Helper()
		hasBytes := row.Upstream == int64(downloads)*image && row.Served == int64(row.Clients-failures)*image
		hasCounts := row.Pulls == downloads && row.Failures == failures
		if row.Act != act || !hasBytes || !hasCounts {
			t.Errorf("got %+v, want %q with %d downloads of %d bytes and %d failures", row, act, downloads, image, failures)
		}
		if least := float64(row.Upstream-linkBurst) * 8 / (demoLinkMbits * 1e6); row.Took < least {
			t.Errorf("%s took %.3f s, want at least the %.3f s of a shared link", act, row.Took, least)
		}
	}
	for i, want := range []struct {
		act                     string
		without, with, failures int
	}{{"cold pull", 1, 1, 0}, {"warm pull", 1, 0, 0}, {"20 clients at once, cold", 20, 1, 0}, {"20 clients, registry stopped", 0, 0, 20}} {
		check(doc.Controls[i], want.act, want.without, want.failures)
		check(doc.Acts[i], want.act, want.with, 0)
	}
	for _, want := range []string{
		`^(.{0,80}\n)+$`, `^(.*\n){1,23}$`, `simulated 100 Mbit/s link`, `Outage.* without .* 20 of 20\n +with .* 0 of 20\n`, `tidepool demo --serve\n$`,
	} {
		if !regexp.MustCompile(want).MatchString(screen.String()) {
			t.Errorf("want the screen to match %s:\n%s", want, &screen)
		}
	}
	if err := result.print(testenv.FullWriter{}, false); !errors.Is(err, testenv.ErrFull) {
		t.Errorf("got %v, want the write error", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("got %v (%v), want no files left", left, err)
	}
}

func TestInterruptedDemoShowsNoTable(t *testing.T) {
	testenv.Slow(t)
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	var out strings.Builder
	cmd := demoCmd()
	cmd.SetContext(ctx)
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	if err := cmd.RunE(cmd, nil); !errors.Is(err, context.Canceled) || err.Error() != "demo: interrupted" || out.Len() > 0 {
		t.Errorf("got %q and %v, want only the cancellation", &out, err)
	}
}
