package hosted

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
