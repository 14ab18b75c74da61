//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package cluster

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
