package e2e

import "github.com/tidepool-oci/tidepool/cmd/tidepool/test/programtest"

// program returns the tidepool under test: the one that $TIDEPOOL_BINARY names, as in CI, or one that it builds once.
var program = programtest.Binary
