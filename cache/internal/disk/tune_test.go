package disk

import _ "github.com/tidepool-oci/tidepool/cmd/tidepool/tunetest"
