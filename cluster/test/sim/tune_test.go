package sim_test

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
