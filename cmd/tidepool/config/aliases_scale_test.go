package config_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidepool-oci/tidepool/cmd/tidepool/config"
)

func TestCheckOfTenTimesTheAliasesIsNotQuadratic(t *testing.T) {
	allocations := func(n int) float64 {
		var text strings.Builder
		for i := range n {
			fmt.Fprintf(&text, "- {from: docker.io/old%d/**, to: docker.io/new%[1]d/**}\n", i)
		}
		return testing.AllocsPerRun(1, func() {
			if _, err := load(t, "aliases:\n"+text.String(), config.Inputs{}); err != nil {
				t.Error(err)
			}
		})
	}
	if few, many := allocations(30), allocations(300); many > 20*few {
		t.Errorf("got %v allocations with 30 aliases and %v with 300, want at most 20 times as many", few, many)
	}
}
