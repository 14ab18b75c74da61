//go:debug tlsmlkem=0
//go:debug tlsdemote256ecc=0

package command

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
