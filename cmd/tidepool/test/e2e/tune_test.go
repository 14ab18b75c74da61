package e2e

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
