//go:debug tlsmlkem=0

package command

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
