package inuse

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
