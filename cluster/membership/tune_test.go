//go:debug tlsmlkem=0

package membership

import _ "github.com/tidepool-oci/tidepool/cache/test/tunetest"
