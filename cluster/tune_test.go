//go:debug tlsmlkem=0

package cluster

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
