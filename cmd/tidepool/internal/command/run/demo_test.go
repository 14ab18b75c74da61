package run

import (
	"errors"
	"strings"
	"testing"

	testenv "github.com/tidepool-oci/tidepool/cmd/tidepool/internal/test/env"
)

func TestDemoWithNothingToShow(t *testing.T) {
	var out strings.Builder
	if err := printDemo(&out, nil, false); err != nil || out.Len() != 0 {
		t.Errorf("%q, %v", out.String(), err)
	}
	if err := printDemo(testenv.FullWriter{}, []demoRow{{Act: "cold pull"}}, false); !errors.Is(err, testenv.ErrFull) {
		t.Error(err)
	}
}
