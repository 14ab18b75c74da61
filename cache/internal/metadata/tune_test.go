package metadata

import _ "github.com/tidepool-oci/tidepool/cmd/tidepool/tunetest"
