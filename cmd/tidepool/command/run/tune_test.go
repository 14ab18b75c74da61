package run

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
