package manage

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/command/cli"
	"github.com/tidepool-oci/tidepool/cmd/tidepool/server/feature/images"
)

func TestHistoryNamesTheImageOnceOnATerminal(t *testing.T) {
	const image = "ghcr.io/org/app:1"
	doc := images.History{Places: []images.HistoryPlace{{Image: image, Was: make([]images.HistoryVersion, 3)}}}
	var text strings.Builder
	for out, want := range map[io.Writer]int{&text: 3, cli.Terminal{Writer: &text, Width: 120, Now: time.Now()}: 1} {
		text.Reset()
		if err := showHistory(out, doc); err != nil || strings.Count(text.String(), image) != want {
			t.Errorf("want the name %d times, got error %v and\n%s", want, err, &text)
		}
	}
}
