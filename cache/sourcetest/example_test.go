package sourcetest_test

import (
	"testing"

	"github.com/tidepool-oci/tidepool/cache/content"
	"github.com/tidepool-oci/tidepool/cache/sourcetest"
)

// A test of a Source fills it with the suite's repositories.
func ExampleRun() {
	var t *testing.T                                     // of the test
	var newSource func(*sourcetest.Stock) content.Source // returns the Source under test, with that content

	sourcetest.Run(t, func(_ *testing.T, stock *sourcetest.Stock) content.Source { return newSource(stock) })
}
