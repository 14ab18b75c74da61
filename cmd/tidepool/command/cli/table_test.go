package cli

import (
	"io"
	"strings"
	"testing"
	"time"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func TestTable(t *testing.T) {
	digest := "sha256:" + strings.Repeat("0123456789abcdef", 4)
	for width, want := range map[int]string{
		0: "IMAGE                    DIGEST" + strings.Repeat(" ", 67) + "PULLED            NOTE  STATE\n" +
			"ghcr.io/acme/notebook:1  " + digest + "  2026-03-01 11:55        quarantined until 2026-03-04T12:00:00Z by a rule\n",
		100: `IMAGE                    DIGEST               PULLED  STATE
ghcr.io/acme/notebook:1  sha256:0123456789ab  5m ago  quarantined for 3d by a rule
`,
		80: `IMAGE                    DIGEST               PULLED  STATE
ghcr.io/acme/notebook:1  sha256:0123456789ab  5m ago  quarantined for 3d by a
                                                      rule
`,
		48: `IMAGE                PULLED  STATE
ghcr.io/acme/        5m ago  quarantined for 3d
  notebook:1                 by a rule
(a wider terminal or a pipe also shows DIGEST)
`,
	} {
		var text strings.Builder
		out := io.Writer(&text)
		if width > 0 {
			out = Terminal{out, width, noon}
		}
		table := NewTable(out, "IMAGE", "DIGEST", "PULLED", "NOTE", "STATE").Optional("DIGEST")
		table.Row("ghcr.io/acme/notebook:1", digest, noon.Add(-5*time.Minute), "", "quarantined until 2026-03-04T12:00:00Z by a rule")
		if err := table.Flush(); err != nil || text.String() != want {
			t.Errorf("%d columns: %v, got\n%swant\n%s", width, err, &text, want)
		}
	}
}

func TestRareNotesGoBelowTheirRows(t *testing.T) {
	var text strings.Builder
	table := NewTable(Terminal{&text, 30, noon}, "IMAGE", "SIZE", "NOTE").Optional("SIZE")
	table.Row("docker.io/acme/app:1", "7 MiB", "newer image quarantined")
	table.Row("docker.io/acme/app:2", "8 MiB", "")
	const want = `IMAGE                 SIZE
docker.io/acme/app:1  7 MiB
  newer image quarantined
docker.io/acme/app:2  8 MiB
`
	if err := table.Flush(); err != nil || text.String() != want {
		t.Errorf("%v, got\n%swant\n%s", err, &text, want)
	}
}

func TestTableLosesNothingAtAnyWidth(t *testing.T) {
	const name = "registry.corp/équipe/" + "a-very-long-name-without-a-place-to-break-it:1"
	for width := 1; width < 100; width++ {
		var text strings.Builder
		table := NewTable(Terminal{&text, width, noon})
		table.Row(name, "#")
		if err := table.Flush(); err != nil {
			t.Fatal(err)
		}
		if got := strings.NewReplacer(" ", "", "\n", "", "#", "").Replace(text.String()); got != name {
			t.Fatalf("%d columns show %q, want %q", width, got, name)
		}
		for line := range strings.SplitSeq(text.String(), "\n") {
			if widthOf(line) > max(width, 4) {
				t.Fatalf("%q does not fit %d columns", line, width)
			}
		}
	}
}

func TestTimesInMessages(t *testing.T) {
	for text, want := range map[string]string{
		"next retry at 2026-03-01T12:00:12Z":                    "next retry in 12s",
		"no pulls until 2026-03-01T17:03:00Z (in 5h3m)":         "no pulls for 5h3m",
		"unavailable since 2026-02-28T12:00:00Z, so":            "unavailable for 24h, so",
		"quarantined until 2026-02-20T12:00:00Z":                "quarantined until 9d ago",
		"2026-03-01T12:00:00Z":                                  "just now",
		"the format 2026-03-01T11:00:00Z, 2026-13-01T11:00:00Z": "the format 1h ago, 2026-13-01T11:00:00Z",
	} {
		if got := (Terminal{Now: noon}).Brief(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}
