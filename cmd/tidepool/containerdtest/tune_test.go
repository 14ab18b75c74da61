package containerdtest

import _ "github.com/tidepool-oci/tidepool/cache/tunetest"
